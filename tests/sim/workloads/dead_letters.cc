#include "sim/workloads/dead_letters.h"

#include <algorithm>

#include "sim/models/dead_letter_model.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using machine::AckStatus;
using ReplayVerdict = machine::DeadLetterReplayOutcome::Verdict;

class DeadLettersWorkload final : public Workload {
 public:
  DeadLettersWorkload(Harness& harness, DeadLettersPlan plan)
      : harness_(harness), plan_(std::move(plan)), tasks_(harness.clients.lane), model_(harness.trace) {}

  std::string_view name() const override { return "dead letters"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override;

 private:
  Task<void> run();
  Task<void> produce(Client& client);
  Task<void> consume(Client& client, std::string group);
  Task<void> ack(Client& client, ObservedClaim claim, bool all);
  Task<void> replay_or_delete(Client& client);
  Task<void> replay(Client& client, Uuid id);
  Task<void> remove(Client& client, Uuid id);
  Task<void> seek_randomly(Client& client);
  // Returns true if the seek succeeded.
  Task<bool> seek(Client& client, std::string group, std::optional<std::int64_t> since_us);
  Task<void> drain_group(Client& client, std::string group);
  machine::AckCommand draw_ack(Client& client, const ObservedClaim& claim, bool all,
                               std::vector<std::int64_t>& offsets);
  void record_response(const ObservedClaim& claim, const machine::AckCommand& sent,
                       const std::vector<std::int64_t>& offsets,
                       const CallResult<machine::AckOutcome>& result);
  std::string group_name(std::int64_t i) const { return fmt::format("ward{}", i); }

  Harness& harness_;
  DeadLettersPlan plan_;
  Tasks tasks_;
  DeadLetterModel model_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<Uuid> ids_;  // dead letters that may exist
  std::uint64_t sequence_ = 0;
};

void DeadLettersWorkload::start() {
  clients_.push_back(harness_.new_client());
  tasks_.start(run());
}

Task<void> DeadLettersWorkload::run() {
  Client& admin = *clients_.front();
  machine::ConfigureCommand body;
  body.queue = plan_.queue;
  body.queue_uuid = admin.uuid();
  body.integers = {{"retryLimit", plan_.retry_limit}, {"encryptionEnabled", plan_.encrypted}};
  co_await configure(admin, body);
  harness_.messages.set_rules(plan_.queue, {0, true, plan_.encrypted});
  const auto add = [&]() -> Client& { return *clients_.emplace_back(harness_.new_client()); };
  tasks_.start(produce(add()));
  for (std::int64_t i = 0; i < plan_.consumers; ++i)
    tasks_.start(consume(add(), group_name(i % plan_.groups)));
  if (plan_.replays > 0) tasks_.start(replay_or_delete(add()));
  if (plan_.seeks > 0) tasks_.start(seek_randomly(add()));
}

Task<void> DeadLettersWorkload::produce(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.pushes && !harness_.quiet; ++i) {
    const PartitionName where{plan_.queue,
                              fmt::format("p{}", rng.below(static_cast<std::uint64_t>(plan_.partitions)))};
    std::vector<std::string> ids;
    for (std::int64_t count = rng.pick({1, 2, 5}); count > 0; --count)
      ids.push_back(fmt::format("{}/{}/{}", where.queue, where.partition, ++sequence_));
    Batches batches;
    batches.emplace_back(where, std::move(ids));
    co_await tracked_push(harness_, client, std::move(batches));
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
  }
}

Task<void> DeadLettersWorkload::consume(Client& client, std::string group) {
  Rng& rng = client.rng();
  while (!harness_.quiet && !harness_.trace.failed()) {
    machine::PopCommand body = pop_command(client, plan_.queue, group);
    body.batch = static_cast<std::uint32_t>(rng.pick({1, 3, 10}));
    body.partitions_max = static_cast<std::uint32_t>(rng.pick({1, 3}));
    auto claims = co_await tracked_pop(harness_, client, std::move(body), rng.chance(40));
    if (claims)
      for (const ObservedClaim& claim : *claims)
        if (!rng.chance(8)) co_await ack(client, claim, false);
    co_await client.sleep(rng.between(0, !claims || claims->empty() ? 500 * kMsUs : plan_.pause_us_max));
  }
}

// Generates an ack with mixed statuses that names each message at most once.
machine::AckCommand DeadLettersWorkload::draw_ack(Client& client, const ObservedClaim& claim, bool all,
                                                  std::vector<std::int64_t>& offsets) {
  Rng& rng = client.rng();
  machine::AckCommand body;
  body.group = claim.group;
  for (std::int64_t offset = claim.first; offset <= claim.last; ++offset) {
    const AckStatus status =
        all || rng.chance(50)
            ? AckStatus::completed
            : rng.pick({AckStatus::failed, AckStatus::failed, AckStatus::dlq, AckStatus::retry});
    if (!all && rng.chance(10)) continue;
    body.items.push_back(ack_item(harness_, client, claim, offset, status));
    offsets.push_back(offset);
  }
  if (body.items.empty()) {
    body.items.push_back(ack_item(harness_, client, claim, claim.last, AckStatus::dlq));
    offsets.push_back(claim.last);
  }
  return body;
}

Task<void> DeadLettersWorkload::ack(Client& client, ObservedClaim claim, bool all) {
  std::vector<std::int64_t> offsets;
  const machine::AckCommand sent = draw_ack(client, claim, all, offsets);
  if (plan_.seeks > 0) model_.completing(claim.where, claim.group, claim.first, claim.last);
  for (std::size_t i = 0; i < sent.items.size(); ++i) {
    const auto& item = sent.items[i];
    if (item.status != AckStatus::failed && item.status != AckStatus::dlq) continue;
    model_.may_create(item.dlq_id, {claim.where, claim.group, offsets[i], item.transaction_id.str()});
    ids_.push_back(item.dlq_id);
  }
  harness_.cursors.acking(claim, claim.last, true);
  machine::AckCommand body = sent;
  ++harness_.calls;
  const auto result = co_await submit<machine::AckOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return;
  ++harness_.responses;
  record_response(claim, sent, offsets, *result);
}

void DeadLettersWorkload::record_response(const ObservedClaim& claim, const machine::AckCommand& sent,
                                          const std::vector<std::int64_t>& offsets,
                                          const CallResult<machine::AckOutcome>& result) {
  const bool accepted = result.ok();
  if (!accepted) harness_.cursors.not_acked(claim, claim.last, true);
  std::int64_t settled = claim.first - 1;
  bool advancing = accepted;
  bool signalled = false;
  for (std::size_t i = 0; i < sent.items.size(); ++i) {
    const auto& item = sent.items[i];
    const bool dlq = accepted && result.outcome.items.at(i).dlq;
    const bool success = accepted && result.outcome.items.at(i).success;
    const bool signal = item.status != AckStatus::completed;
    harness_.trace.note("client", "acked {}/{} offset {} as {} for {}: {}{}", claim.where.queue,
                        claim.where.partition, offsets[i], static_cast<int>(item.status), claim.group,
                        success ? "accepted" : "rejected",
                        dlq ? fmt::format(", dead-lettered as {}", item.dlq_id.str()) : "");
    if (item.status == AckStatus::failed || item.status == AckStatus::dlq) model_.created(item.dlq_id, dlq);
    if (dlq && !signal)
      harness_.trace.violate("only failed messages are dead-lettered", "{}", item.transaction_id.view());
    if (advancing && success && signalled && offsets[i] == settled + 1 && item.status == AckStatus::dlq &&
        !dlq)
      harness_.trace.violate("a dlq ack creates a dead letter", "{}, directly after a dead-lettered message",
                             item.transaction_id.view());
    // The cursor passes everything before the first status other than `completed`, and from there only
    // consecutive dead-lettered messages.
    advancing =
        advancing && success && (!signal || dlq) && (!signalled || (dlq && offsets[i] == settled + 1));
    signalled = signalled || signal;
    if (advancing) settled = offsets[i];
  }
  if (settled >= claim.first) harness_.cursors.acked(claim, settled, result.before_us, result.after_us);
}

Task<void> DeadLettersWorkload::replay_or_delete(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t done = 0; done < plan_.replays && !harness_.quiet && !harness_.trace.failed();) {
    co_await client.sleep(rng.between(kMsUs, plan_.pause_us_max * 2));
    if (ids_.empty()) continue;
    ++done;
    const Uuid id = ids_[rng.below(ids_.size())];
    if (rng.chance(70))
      co_await replay(client, id);
    else
      co_await remove(client, id);
  }
}

Task<void> DeadLettersWorkload::replay(Client& client, Uuid id) {
  const PartitionName where = model_.name(id).where;
  const std::string copy = DeadLetterModel::copy_id(id);
  const bool known = model_.is_known(id);
  Batches batches;
  batches.emplace_back(where, std::vector{copy});
  machine::DeadLetterReplayCommand body;
  body.queue = plan_.queue;
  body.dlq_id = id;
  body.copy = push_command(harness_, client, batches);
  harness_.messages.sending(where, copy);
  model_.replaying(id);
  ++harness_.calls;
  const auto result =
      co_await submit<machine::DeadLetterReplayOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result || !result->ok()) co_return;
  ++harness_.responses;
  const auto& outcome = result->outcome;
  client.trace().note("client", "{} replays {}: {}", client.endpoint(), id.str(),
                      static_cast<int>(outcome.verdict));
  if (outcome.verdict == ReplayVerdict::gone) model_.gone(id, known);
  if (outcome.verdict == ReplayVerdict::moved) model_.replayed(id);
  if (outcome.verdict == ReplayVerdict::duplicate)  // a dead letter never coexists with its copy
    harness_.trace.violate("replay removes the dead letter", "dead letter {} was already copied", id.str());
  if (outcome.verdict == ReplayVerdict::moved)
    harness_.messages.stored(where, copy, outcome.offset, result->before_us, result->after_us);
}

Task<void> DeadLettersWorkload::remove(Client& client, Uuid id) {
  const bool known = model_.is_known(id);
  machine::DeadLetterDeleteCommand body;
  body.queue = plan_.queue;
  body.ids.push_back(id);
  model_.deleting(id);
  ++harness_.calls;
  const auto result =
      co_await submit<machine::DeadLetterDeleteOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result || !result->ok()) co_return;
  ++harness_.responses;
  client.trace().note("client", "{} deletes {}: {}", client.endpoint(), id.str(), result->outcome.removed);
  model_.deleted(id, result->outcome.removed > 0, known);
}

Task<void> DeadLettersWorkload::seek_randomly(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.seeks && !harness_.quiet && !harness_.trace.failed(); ++i) {
    co_await client.sleep(rng.between(kMsUs, 4 * plan_.pause_us_max));
    if (!harness_.node.up()) continue;
    const std::int64_t now = harness_.node.safe_time_us();
    const auto since =
        rng.chance(30) ? std::nullopt : std::optional(rng.chance(50) ? 0 : now - rng.between(0, kSecondUs));
    co_await seek(client, group_name(rng.between(0, plan_.groups - 1)), since);
  }
}

Task<bool> DeadLettersWorkload::seek(Client& client, std::string group,
                                     std::optional<std::int64_t> since_us) {
  machine::SeekCommand body;
  body.queue = plan_.queue;
  body.group = group;
  body.since_us = since_us;
  harness_.cursors.seeking(plan_.queue, group);
  ++harness_.calls;
  const auto result = co_await submit<machine::SeekOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return false;
  ++harness_.responses;
  client.trace().note("client", "{} seeks {} to {}: {} partitions{}", client.endpoint(), group,
                      since_us.value_or(-1), result->outcome.partitions, result->code);
  if (result->ok())
    harness_.cursors.seek_applied(plan_.queue, group, result->after_us);
  else
    harness_.cursors.seek_rejected(plan_.queue, group);
  co_return result->ok();
}

void DeadLettersWorkload::drain() {
  for (std::int64_t i = 0; i < plan_.groups; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(drain_group(*clients_.back(), group_name(i)));
  }
}

// If the plan has seeks, rewinds the group first so that the whole log is delivered.
Task<void> DeadLettersWorkload::drain_group(Client& client, std::string group) {
  if (plan_.seeks > 0) {
    while (!co_await seek(client, group, 0) && !harness_.trace.failed()) co_await client.sleep(100 * kMsUs);
    harness_.cursors.deliver_again(plan_.queue, group);
  }
  Drain drain(harness_.scheduler);
  while (!drain.ended() && !harness_.trace.failed()) {
    drain.on_request();
    machine::PopCommand body = pop_command(client, plan_.queue, group);
    body.batch = 1000;
    auto claims = co_await tracked_pop(harness_, client, std::move(body), false);
    if (claims) drain.on_response(claims->empty());
    if (claims && !claims->empty()) {
      for (const ObservedClaim& claim : *claims) co_await ack(client, claim, true);
    } else {
      co_await client.sleep(500 * kMsUs);
    }
  }
}

void DeadLettersWorkload::check() {
  model_.check(harness_.node, plan_.queue, harness_.messages.logs());
  std::set<std::string> groups;
  for (std::int64_t i = 0; i < plan_.groups; ++i) groups.insert(group_name(i));
  harness_.cursors.check_all_delivered(harness_.messages.logs(), plan_.queue, groups);
}

}  // namespace

DeadLettersPlan draw_dead_letters(Rng& rng, bool small, bool encrypted) {
  DeadLettersPlan out;
  out.partitions = small ? rng.pick({1, 2}) : rng.pick({1, 3, 8});
  out.groups = rng.pick({1, 1, 2});
  out.consumers = out.groups + rng.between(0, small ? 1 : 2);
  out.encrypted = encrypted && rng.chance(60);
  out.retry_limit = rng.pick({0, 0, 1, 2});
  out.pushes = small ? rng.pick({2, 4, 7}) : rng.pick({10, 40});
  out.replays = small ? rng.pick({0, 2, 4}) : rng.pick({0, 10, 30});
  out.seeks = rng.chance(50) ? 0 : small ? rng.pick({1, 3}) : rng.pick({3, 10});
  out.pause_us_max = rng.pick({kMsUs, 50 * kMsUs, 300 * kMsUs});
  return out;
}

std::unique_ptr<Workload> make_dead_letters(Harness& harness, DeadLettersPlan plan) {
  return std::make_unique<DeadLettersWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
