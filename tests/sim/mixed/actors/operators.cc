// Operators who move groups, pause them, handle dead letters, remove messages, partitions, groups and
// queues, and change tables.
#include "sim/mixed/actors/steps.h"
#include "sim/models/shapes.h"
#include "sink_runtime/io/calls.h"

namespace queen::sim {
namespace actor {
namespace {

// Groups

// To an offset, to the time of a message, or to the end of the queue.
Task<void> seek(Turn turn) {
  machine::SeekCommand body;
  if (turn.rng().chance(15)) return seek_to(turn, body, -1);
  body.partition = turn.where.partition;
  const std::int64_t offset = turn.rng().between(0, turn.partition().end);
  const MixedModel::Messages& messages = turn.model().messages(turn.where);
  if (!messages.contains(offset) || turn.rng().chance(50)) {
    body.offset = offset;
    return seek_to(turn, body, offset);
  }
  body.since_us = messages.at(offset).ts_us;
  const auto first =
      std::ranges::find(messages, body.since_us, [](const auto& one) { return one.second.ts_us; });
  return seek_to(turn, body, first->first);
}

// The group then starts at the time of a message, in every partition and queue where it has no cursor.
Task<void> move_subscription(Turn turn) {
  const MixedModel::Messages& messages = turn.model().messages(turn.where);
  const auto message = messages.lower_bound(turn.rng().between(0, turn.partition().end));
  machine::SubscribeCommand body{.group = turn.group,
                                 .from_us = message != messages.end() ? message->second.ts_us : 0};
  co_await submit<machine::SubscribeOutcome>(turn.client, std::move(body), kTimeoutUs);
}

// Sets the group's position together with a key, as a client does that keeps its progress in both.
Task<void> set_position(Turn turn) {
  const std::int64_t offset = turn.rng().between(turn.partition().start, turn.partition().end);
  machine::TransactionCommand body;
  body.positions.push_back({.queue = turn.where.queue,
                            .partition = turn.where.partition,
                            .group = turn.group,
                            .offset = offset,
                            .subscription = {machine::Subscription::Mode::all}});
  body.kv.ops.push_back({.kind = machine::KvKind::put, .ns = "progress", .key = turn.group, .value = "1"});
  const Request request{Request::Kind::move, turn.where, turn.group, offset};
  co_await order(turn, request, std::move(body));
}

Task<void> unblock(Turn turn) {
  using Action = machine::UnblockCommand::Action;
  const Debt debt = turn.partition().debt_of(turn.group);
  const std::int64_t head =
      debt.held.value_or(debt.redriven.empty() ? turn.model().next_readable(turn.where, debt.committed + 1)
                                               : *debt.redriven.begin());
  machine::UnblockCommand body{turn.where.queue, turn.where.partition, turn.group};
  body.action = turn.rng().pick({Action::skip, Action::dead_letter, Action::dead_letter});
  body.offset = head;
  const Request request{Request::Kind::unblock, turn.where, turn.group, head,
                        body.action == Action::skip ? head : -1};
  co_await order(turn, request, std::move(body));
}

Task<void> operate(Turn turn) {
  return turn.rng().chance(40) ? release_partition(turn) : unblock(turn);
}

Task<void> set_paused(Turn turn, machine::PauseCommand body) {
  body.queue = turn.where.queue;
  const auto result = co_await submit<machine::PauseOutcome>(turn.client, body, kTimeoutUs);
  if (result && result->outcome.changed && body.paused) turn.count(MixedEvent::paused);
}

// Of the queue, the group or the partition.
Task<void> pause(Turn turn) {
  machine::PauseCommand body;
  const std::uint64_t scope = turn.rng().below(3);
  if (scope == 1) body.group = turn.group;
  if (scope == 2) body.partition = turn.where.partition;
  return set_paused(turn, std::move(body));
}

// Dead letters

// Returns the id of the redrive if it has begun.
Task<RequestResult<Uuid>> start_redrive(Turn turn, std::uint32_t rate) {
  for (const auto& [name, partition] : turn.queue().partitions)
    for (const auto& group : partition.groups)
      for (const auto& [offset, has_copy] : group.second.dead)
        if (has_copy && turn.model().next_readable({turn.where.queue, name}, offset) > offset)
          turn.count(MixedEvent::redriven_after_expiry);

  // The first step corrects the number that remain.
  const Uuid id = turn.client.uuid();
  machine::RedriveStartCommand body{turn.where.queue, id, {}, rate, 1};
  const Request request{Request::Kind::redrive, {turn.where.queue, ""}};
  const auto result = co_await order(turn, request, std::move(body));
  if (!result || !result->ok()) co_return RequestError{result ? result->code : ErrorCode::timeout, ""};
  co_return id;
}

Task<void> redrive(Turn turn) {
  const auto rate = turn.rng().pick<std::uint32_t>({20, 1000});
  co_await start_redrive(turn, rate);
}

Task<void> redrive_and_cancel(Turn turn) {
  const auto id = co_await start_redrive(turn, 20);
  if (!id) co_return;
  co_await turn.client.sleep(turn.rng().between(0, 200 * kMsUs));
  machine::RedriveCancelCommand body{*id};
  co_await submit<machine::RedriveOutcome>(turn.client, std::move(body), kTimeoutUs);
}

// A dead letter of the turn's partition, and the request that takes it from its group.
struct ChosenDeadLetter {
  Uuid id;
  Request removal;
};

std::optional<ChosenDeadLetter> choose_dead_letter(const Turn& turn) {
  const std::vector<DeadLetterState>& all = turn.partition().dead_letters;
  if (all.empty()) return std::nullopt;
  const DeadLetterState& one = all[turn.rng().below(all.size())];
  return ChosenDeadLetter{one.id, {Request::Kind::settle, turn.where, one.group, one.offset, one.offset}};
}

Task<void> delete_dead_letter(Turn turn) {
  const auto chosen = choose_dead_letter(turn);
  if (!chosen) co_return;
  machine::DeadLetterDeleteCommand body{turn.where.queue, {chosen->id}};
  co_await order_removal(turn, "the deletion of a dead letter", chosen->removal, std::move(body));
}

// The copy gets a payload of its own, because the model knows a record by its payload.
Task<void> replay_dead_letter(Turn turn) {
  const auto chosen = choose_dead_letter(turn);
  if (!chosen) co_return;
  const Ids copy{turn.model().copying(turn.where, chosen->removal.first)};
  machine::DeadLetterReplayCommand body{turn.where.queue, chosen->id, {}};
  body.copy.batches.push_back(batch_of(turn.client, turn.where, copy, cipher_for(turn)));

  const auto result = co_await order(turn, chosen->removal, std::move(body));
  if (!result) co_return;
  if (result->ok() && result->outcome.verdict == machine::DeadLetterReplayOutcome::Verdict::moved)
    turn.model().stored(copy.front(), static_cast<std::int64_t>(result->outcome.offset));
  else
    turn.model().refused(copy.front());
}

// Removals

template <bool kForce>
Task<void> purge(Turn turn) {
  const Request request{kForce ? Request::Kind::forced_purge : Request::Kind::purge, {turn.where.queue, ""}};
  machine::PurgeCommand body{turn.where.queue, std::nullopt, kForce};
  const auto result = co_await order_removal(turn, "a purge", request, std::move(body));
  if (result && result->ok()) turn.count(kForce ? MixedEvent::forced_purge : MixedEvent::purge);
  if (result && result->code == ErrorCode::not_mirrored_yet) turn.count(MixedEvent::purge_refused);
}

Task<void> erase(Turn turn) {
  const Request request{.kind = Request::Kind::erase, .where = turn.where, .whole_partition = !turn.keyed()};
  machine::EraseCommand body{turn.where.queue, turn.where.partition};
  body.whole_partition = request.whole_partition;
  co_await order_removal(turn, "an erasure", request, std::move(body));
}

Task<void> delete_any_group(Turn turn) {
  if (turn.rng().chance(25)) turn.group = kKafkaGroup;
  return delete_group(turn);
}

Task<void> delete_partition(Turn turn) {
  const bool force = turn.rng().chance(50);
  const Request request{force ? Request::Kind::forced_deletion : Request::Kind::deletion, turn.where};
  machine::PurgeCommand body{turn.where.queue, turn.where.partition, force};
  co_await order_removal(turn, "the deletion of a partition", request, std::move(body));
}

// The next push or pop creates it again, as a queue that is not declared as a topic.
Task<void> delete_queue(Turn turn) {
  const Request request{Request::Kind::forced_deletion, {turn.where.queue, ""}};
  machine::QueueDeleteCommand body{.queue = turn.where.queue};
  co_await order_removal(turn, "the deletion of a queue", request, std::move(body));
}

// As the routes do, it is sent only for a queue that has remnants.
Task<void> give_up_remnants(Turn turn) {
  if (!turn.queue().has_remnants) co_return;
  const Request request{Request::Kind::give_up, {turn.where.queue, ""}};
  machine::RemnantReleaseCommand body{.queue = turn.where.queue, .force = true};
  const auto result = co_await order_removal(turn, "giving up remnants", request, std::move(body));
  if (result && result->outcome.given_up > 0) turn.count(MixedEvent::remnant_given_up);
}

Task<void> recreate_queue(Turn turn, QueueKind kind) {
  co_await delete_queue(turn);
  co_await create_queue(turn, kind);
}

Task<void> recreate_as_any_kind(Turn turn) {
  return recreate_queue(turn, turn.rng().pick({QueueKind::native, QueueKind::numbered, QueueKind::keyed}));
}

// The lake

// As the routes of the lake do, it marks only a request to continue as the broker's own write.
Task<void> put_sink_row(Turn turn, std::string key, std::string value) {
  if (!turn.queue().mirrored) co_return;
  machine::KvCommand body;
  body.by_broker = key == sink::continue_key(kMixedSink, turn.where.queue);
  body.ops.push_back(sink::kv_put(std::move(key), std::move(value), std::nullopt));
  co_await submit<machine::KvOutcome>(turn.client, std::move(body), kTimeoutUs);
}

// Turns the table's retention on or off, or has its files merged.
template <bool kRetention>
Task<void> change_table_policy(Turn turn) {
  sink::TablePolicy& policy = turn.stage.policies[turn.where.queue];
  policy.queue = turn.where.queue;
  if (kRetention) {
    policy.retention_seconds = 1 - policy.retention_seconds;
    turn.model().began({Request::Kind::expire_table, {policy.queue, ""}});
  } else {
    policy.compact_before = turn.model().state().time_us;
  }
  return put_sink_row(turn, sink::table_policy_key(policy.queue), encode(policy));
}

// As the route does, it drops only the table of a deleted queue. The model does not follow what that does to
// remnants and to the ids of columns.
Task<void> drop_table(Turn turn) {
  const MixedPlan& plan = turn.stage.plan;
  if (turn.queue().kind != QueueKind::absent || plan.lake_option || plan.has(Theme::columns)) co_return;

  sink::TablePolicy& policy = turn.stage.policies[turn.where.queue];
  policy.queue = turn.where.queue;
  policy.drop_before = turn.model().state().time_us;
  policy.retention_seconds = 0;
  turn.model().began({Request::Kind::expire_table, {policy.queue, ""}});
  turn.count(MixedEvent::table_dropped);
  co_await put_sink_row(turn, sink::table_policy_key(policy.queue), encode(policy));
}

Task<void> store_latest_request(Turn turn, const latest::Request& request) {
  return put_sink_row(turn, latest::request_key(turn.where.queue), encode(request));
}

// The table is built again, even if it has that key.
Task<void> request_latest(Turn turn) {
  using enum latest::KeyKind;
  latest::Request request{.queue = turn.where.queue,
                          .key = turn.rng().pick({partition, key, pointers}),
                          .requested_at = turn.model().state().time_us};
  if (request.key == pointers) request.pointers = {fmt::format("/{}", kAccountField)};
  return store_latest_request(turn, request);
}

Task<void> change_latest_request(Turn turn, void (*change)(latest::Request&, std::int64_t now_us)) {
  std::optional<latest::Request> request = turn.queue().latest_request;
  if (!request || !request->enabled) co_return;
  change(*request, turn.model().state().time_us);
  co_await store_latest_request(turn, *request);
}

Task<void> turn_latest_off(Turn turn) {
  return change_latest_request(turn, [](latest::Request& request, std::int64_t) { request.enabled = false; });
}

Task<void> await_latest(Turn turn) {
  return await_state(turn, [turn] {
    const auto& pointer = turn.queue().latest;
    return !turn.queue().mirrored || (pointer && pointer->through >= turn.queue().pointer.t_end);
  });
}

Task<void> store_columns(Turn turn) {
  const sink::ColumnsRow& row = turn.stage.columns[turn.where.queue];
  return put_sink_row(turn, sink::columns_key(turn.where.queue), encode(row));
}

template <bool kAutomatic>
Task<void> set_column_mode(Turn turn) {
  turn.stage.columns[turn.where.queue].automatic = kAutomatic;
  return store_columns(turn);
}

// It takes over the automatic column of its pointer, if there is one.
Task<void> declare_column(Turn turn) {
  turn.stage.columns[turn.where.queue].declared.columns = {{.name = "reference", .pointer = "/id"}};
  return store_columns(turn);
}

// Drops an automatic column, or restores the one that was dropped.
Task<void> drop_column(Turn turn) {
  std::vector<std::string>& ignored = turn.stage.columns[turn.where.queue].declared.overrides.ignored;
  if (ignored.empty())
    ignored = {turn.rng().pick({"/n", "/price", "/address/city", "/items/*/quantity"})};
  else
    ignored.clear();
  return store_columns(turn);
}

Task<void> make_column_text(Turn turn) {
  const lake::Column type{.pointer = turn.rng().pick({"/n", "/rate", "/sizes/*", "/address/geo/lat"}),
                          .type = turn.rng().pick({lake::ColumnType::string, lake::ColumnType::json})};
  turn.stage.columns[turn.where.queue].declared.overrides.types = {type};
  return store_columns(turn);
}

constexpr Actor kOperators[] = {
    {"seek", 2, seek},
    {"unblock", 2, unblock},
    {"redrive", 3, redrive},
    {"purge", 1, purge<false>},
    {"force-purge", 1, purge<true>},
    {"erase", 1, erase},
    {"expire-table", 1, change_table_policy<true>},
    {"compact-table", 1, change_table_policy<false>},
    {"automate-columns", 2, set_column_mode<true>, Theme::columns},
    {"stop-automating", 1, set_column_mode<false>, Theme::columns},
    {"declare-column", 1, declare_column, Theme::columns},
    {"drop-column", 2, drop_column, Theme::columns},
    {"make-column-text", 2, make_column_text, Theme::columns},
    {"request-latest", 1, request_latest, Theme::latest},
    {"rebuild-latest", 1, rebuild_latest, Theme::latest},
    {"turn-latest-off", 1, turn_latest_off, Theme::latest},
    {"acknowledge-gaps", 1, acknowledge_gaps, Theme::latest},
    {"drop-table", 0, drop_table, Theme::latest},
    {"await-latest", 0, await_latest, Theme::latest},
    {"operate", 2, operate, Theme::limits},
    {"pause", 2, pause, Theme::limits},
    {"resume", 1, resume, Theme::limits},
    {"move-subscription", 2, move_subscription, Theme::services},
    {"set-position", 1, set_position, Theme::services},
    {"cancel-redrive", 1, redrive_and_cancel, Theme::services},
    {"delete-dead-letter", 2, delete_dead_letter, Theme::services},
    {"replay-dead-letter", 2, replay_dead_letter, Theme::services},
    {"delete-group", 0, delete_group, Theme::names},
    {"delete-any-group", 3, delete_any_group, Theme::names},
    {"delete-partition", 2, delete_partition, Theme::names},
    {"delete-queue", 1, delete_queue, Theme::names},
    {"give-up", 1, give_up_remnants, Theme::names},
    {"recreate", 2, recreate_as_any_kind, Theme::names},
    {"recreate-keyed", 0, [](Turn turn) { return recreate_queue(turn, QueueKind::keyed); }, Theme::names},
};

}  // namespace

std::span<const Actor> operators() {
  return kOperators;
}

Task<void> seek_to(Turn turn, machine::SeekCommand body, std::int64_t offset) {
  body.queue = turn.where.queue;
  body.group = turn.group;
  const Request request{Request::Kind::move, {body.queue, body.partition.value_or("")}, body.group, offset};
  const auto result = co_await order(turn, request, std::move(body));
  if (result && result->ok()) turn.count(MixedEvent::seek);
}

Task<void> release_partition(Turn turn) {
  machine::UnblockCommand body{turn.where.queue, turn.where.partition, turn.group};
  const Request request{Request::Kind::unblock, turn.where, turn.group, -1, -1};
  co_await order(turn, request, std::move(body));
}

Task<void> resume(Turn turn) {
  const store::Pauses pauses = turn.queue().options.pauses;
  const std::optional<Pid> pid = turn.partition().pid;
  std::vector<machine::PauseCommand> endings;
  if (pauses.queue) endings.push_back({.paused = false});
  if (pauses.of_group(turn.group)) endings.push_back({.group = turn.group, .paused = false});
  if (pid && pauses.stops(*pid)) endings.push_back({.partition = turn.where.partition, .paused = false});
  for (const machine::PauseCommand& ending : endings) co_await set_paused(turn, ending);
}

}  // namespace actor

Task<void> redrive_all(Turn turn) {
  for (;;) {
    const auto started = co_await actor::start_redrive(turn, 1000);
    if (started || started.error().code == ErrorCode::not_found) co_return;
    co_await turn.client.sleep(actor::kPollUs);
  }
}

Task<void> delete_group(Turn turn) {
  const actor::Request request{actor::Request::Kind::delete_group, {turn.where.queue, ""}, turn.group};
  machine::GroupDeleteCommand body{turn.where.queue, turn.group};
  const auto result =
      co_await actor::order_removal(turn, "the deletion of a group", request, std::move(body));
  if (result && result->outcome.registration_deleted) turn.count(MixedEvent::group_deleted);
}

Task<void> acknowledge_gaps(Turn turn) {
  return actor::change_latest_request(
      turn, [](latest::Request& request, std::int64_t now_us) { request.acknowledged_at = now_us; });
}

Task<void> rebuild_latest(Turn turn) {
  return actor::change_latest_request(
      turn, [](latest::Request& request, std::int64_t now_us) { request.requested_at = now_us; });
}

Task<void> continue_lake(Turn turn, bool accept_loss) {
  if (accept_loss) turn.model().accept_loss(turn.where.queue);
  const std::string request = encode(sink::ContinueRequest{.accept_loss = accept_loss});
  return actor::put_sink_row(turn, sink::continue_key(kMixedSink, turn.where.queue), request);
}

}  // namespace queen::sim
