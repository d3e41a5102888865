#include "sim/workloads/controls.h"

#include "machine/verify/check_state.h"
#include "query/state/state_reads.h"
#include "sim/workloads/traffic.h"
#include "store/schema/tables.h"
#include "store/typed/lookups.h"

namespace queen::sim {
namespace {

using machine::AckStatus;

class ControlsWorkload final : public Workload {
  using enum QueueAction;
  using Extra = ControlsPlan::Extra;
  using CallId = std::size_t;  // index in history_

  static constexpr const char* kQueue = "stuck";
  static constexpr std::int64_t kTimeoutUs = 2 * kSecondUs, kPushes = 8, kControls = 16, kPops = 24;
  static constexpr std::size_t kCallsMax = 10'000;
  static constexpr std::int64_t kRetryDelayMs = 100, kRetryDelayMaxMs = 600, kJitterPermille = 200;
  static constexpr std::int64_t kShortestUsPerMs = kMsUs * (1000 - kJitterPermille) / 1000;

 public:
  ControlsWorkload(Harness& harness, ControlsPlan plan)
      : harness_(harness), plan_(plan), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "controls"; }
  void start() override { tasks_.start(run(add_client())); }
  bool ended() const override { return tasks_.ended(); }
  void drain() override { tasks_.start(finish(add_client())); }
  void check() override;

 private:
  // What is left to do, according to the store.
  struct Backlog {
    std::vector<QueueCall> orders;
    std::vector<std::string> groups;
    bool redriving = false;
  };

  Task<void> run(Client& client);
  Task<void> produce(Client& client);
  Task<void> consume(Client& client, std::string group);
  Task<void> operate(Client& client);
  Task<void> finish(Client& client);
  Task<std::vector<QueueCall>> pop(Client& client, machine::PopCommand body, bool wait);
  // Completes the first `completed` messages, and gives `status` to the next or, if it is `dlq`, to the rest.
  Task<void> ack(Client& client, QueueCall delivery, std::int64_t completed, AckStatus status);
  Task<void> order(Client& client, QueueCall call);
  template <class Body>
  Task<void> send(Client& client, QueueCall call, Body body);

  QueueCall draw_unblocking(Rng& rng, const QueueCall& delivery) const;
  QueueCall draw_order(Client& client) const;
  void check_message(const query::Message& message, std::int64_t offset);
  void check_not_left_behind(const store::Store& rows, const store::DeadLetterRow& row);
  Backlog read_backlog(const query::StateReads& state);

  Client& add_client() { return *clients_.emplace_back(harness_.new_client()); }
  bool active() const { return !harness_.quiet && !harness_.trace.failed(); }
  Task<void> rest(Client& client, std::int64_t calls) const {
    return client.sleep(client.rng().between(0, 2 * plan_.duration_us / calls));
  }
  std::string any_partition(Rng& rng) const { return fmt::format("p{}", rng.between(1, plan_.partitions)); }
  static std::string any_error(Rng& rng) { return rng.pick({"timeout", "refused"}); }
  CallId begin(QueueCall call) {
    if (call.called == 0) call.called = ++ticks_;
    harness_.trace.note("controls", "{}", to_string(call));
    ++harness_.calls;
    history_.push_back(std::move(call));
    return history_.size() - 1;
  }
  void end(CallId id, bool applied, const auto& reply) {
    QueueCall& call = history_[id];
    call.effect = applied ? QueueCall::Effect::applied : QueueCall::Effect::none;
    call.returned = ++ticks_;
    call.before_us = reply.before_us;
    call.after_us = reply.after_us;
    ++harness_.responses;
    harness_.trace.note("controls", "{}: {}", to_string(call), applied ? "applied" : "no effect");
  }

  Harness& harness_;
  const ControlsPlan plan_;
  const QueueContract contract_{
      {"ship", "bill"}, kSecondUs, kRetryDelayMs* kShortestUsPerMs, kRetryDelayMaxMs* kShortestUsPerMs};
  Tasks tasks_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<QueueCall> history_;
  std::int64_t ticks_ = 0;
  // The message id, offset and timestamp of the first delivery, by transaction id.
  std::map<std::string, std::tuple<Uuid, std::uint64_t, std::int64_t>> identities_;
};

Task<void> ControlsWorkload::run(Client& client) {
  machine::ConfigureCommand body;
  body.queue = kQueue;
  body.queue_uuid = client.uuid();
  body.integers = {
      {"retryLimit", plan_.retry_limit},     {"retryDelay", kRetryDelayMs},    {"retryMultiplier", 2000},
      {"retryDelayMax", kRetryDelayMaxMs},   {"retryJitter", kJitterPermille}, {"maxDeliveries", 0},
      {"encryptionEnabled", plan_.encrypted}};
  if (plan_.extra == Extra::retention)
    for (const char* option : {"retentionEnabled", "completedRetentionSeconds", "dedupWindowSeconds"})
      body.integers[option] = 1;
  co_await configure(client, body);
  // Retention waits only for groups that it knows.
  for (std::size_t registered = 0; registered < contract_.groups.size();) {
    const machine::PopCommand first = pop_command(client, kQueue, contract_.groups[registered]);
    const auto result = co_await submit<machine::PopOutcome>(client, first, kTimeoutUs);
    if (result && result->ok())
      ++registered;
    else
      co_await rest(client, kPops);
  }
  tasks_.start(produce(add_client()));
  tasks_.start(operate(add_client()));
  for (std::int64_t i = 0; i < plan_.consumers; ++i)
    tasks_.start(consume(add_client(), contract_.groups[i % 2 == 0 ? 0 : 1]));
}

// A push is not repeated, because a deletion or retention may have removed its ids.
Task<void> ControlsWorkload::produce(Client& client) {
  for (std::int64_t i = 0; i < kPushes && active(); ++i) {
    QueueCall call{push, std::nullopt, any_partition(client.rng())};
    for (std::int64_t left = client.rng().between(1, 4); left > 0; --left)
      call.messages.push_back(fmt::format("{}/{}-{}", harness_.seed, i, left));
    machine::PushCommand body;
    body.batches.push_back(batch_of(client, {kQueue, *call.partition}, call.messages,
                                    plan_.encrypted ? harness_.cipher : nullptr));
    co_await send(client, call, body);
    co_await rest(client, 2 * kPushes);
  }
}

Task<void> ControlsWorkload::consume(Client& client, std::string group) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < 2 * kPops && active(); ++i) {
    machine::PopCommand body = pop_command(client, kQueue, group);
    body.batch = static_cast<std::uint32_t>(rng.between(1, 5));
    if (rng.chance(20)) body.partition = any_partition(rng);
    const bool wait = rng.chance(20);
    const std::vector<QueueCall> deliveries = co_await pop(client, body, wait);
    for (const QueueCall& delivery : deliveries) {
      if (rng.chance(20)) {  // the operator does not wait for this worker, whose ack is then late
        const QueueCall control = draw_unblocking(rng, delivery);
        co_await order(client, control);
      }
      if (rng.chance(5)) continue;
      const std::int64_t count = std::ssize(delivery.messages);
      std::int64_t completed = rng.chance(70) ? 0 : rng.between(0, count - 1);
      AckStatus status = rng.chance(15) ? AckStatus::retry : AckStatus::dlq;
      if (rng.chance(plan_.failing_pct))
        status = AckStatus::failed;
      else if (rng.chance(50))
        completed = count;
      co_await ack(client, delivery, completed, status);
    }
    co_await rest(client, deliveries.empty() ? kPops : 2 * kPops);
  }
}

Task<std::vector<QueueCall>> ControlsWorkload::pop(Client& client, machine::PopCommand body, bool wait) {
  body.lease_seconds = static_cast<std::int32_t>(contract_.lease_us / kSecondUs);
  const std::int64_t called = ++ticks_;
  const auto reply = co_await untracked_pop(client, body, wait);
  std::vector<QueueCall> deliveries;
  if (!reply || !reply->value) co_return deliveries;
  for (const broker::PopPart& part : reply->value->parts) {
    const auto first = static_cast<std::int64_t>(part.claim.first);
    QueueCall call{deliver,   body.group,           part.claim.partition.str(), first,
                   first - 1, part.claim.pid.value, body.lease_id.str()};
    call.called = called;
    for (const query::Message& message : part.messages) {
      check_message(message, ++call.last);
      call.messages.emplace_back(message.transaction_id);
    }
    end(begin(call), true, *reply);
    deliveries.push_back(std::move(call));
  }
  co_return deliveries;
}

void ControlsWorkload::check_message(const query::Message& message, std::int64_t offset) {
  const std::string id(message.transaction_id);
  const std::tuple identity(message.id, message.offset, message.ts_us);
  if (std::cmp_not_equal(message.offset, offset))
    harness_.trace.violate("delivered in order", "{} has offset {}, not {}", id, message.offset, offset);
  if (message.payload != payload_of(id)) harness_.trace.violate("payloads are as sent", "{}", id);
  if (identities_.try_emplace(id, identity).first->second != identity)
    harness_.trace.violate("a message keeps its id, offset and timestamp", "{}", id);
}

Task<void> ControlsWorkload::ack(Client& client, QueueCall delivery, std::int64_t completed,
                                 AckStatus status) {
  const std::int64_t head = delivery.first + completed;
  const std::int64_t last = status == AckStatus::dlq ? delivery.last : std::min(head, delivery.last);
  const std::string error = any_error(client.rng());
  machine::AckCommand body;
  body.group = *delivery.group;
  for (std::int64_t offset = delivery.first; offset <= last; ++offset) {
    machine::AckItem& item = body.items.emplace_back();
    item.partition_id = std::to_string(delivery.pid);
    item.lease_id = delivery.id;
    item.transaction_id = delivery.messages[body.items.size() - 1];
    item.hash = xxh3_128(item.transaction_id);
    item.status = offset < head ? AckStatus::completed : status;
    item.error = error;
    item.dlq_id = client.uuid();
  }
  // Only the response says whether a failure was the last one allowed.
  std::vector<CallId> parts;
  const auto add_part = [&](QueueAction action, std::int64_t from, std::int64_t to) {
    if (from <= to)
      parts.push_back(
          begin({action, delivery.group, delivery.partition, from, to, delivery.pid, delivery.id, error}));
  };
  add_part(complete, delivery.first, head - 1);
  add_part(status == AckStatus::retry ? release : dead_letter, head, last);
  if (status == AckStatus::failed) add_part(fail, head, last);

  const auto result = co_await submit<machine::AckOutcome>(client, body, kTimeoutUs);
  if (!result) co_return;
  const auto& items = result->outcome.items;
  const bool accepted = std::ranges::any_of(items, &machine::AckItemOutcome::success);
  const bool retried = accepted && status == AckStatus::failed && !items.back().dlq;
  for (const CallId part : parts)
    end(part, accepted && history_[part].action != (retried ? dead_letter : fail), *result);
}

// Without an offset, a skip or a dead letter is for whichever message is the head.
QueueCall ControlsWorkload::draw_unblocking(Rng& rng, const QueueCall& delivery) const {
  if (plan_.extra == Extra::seeks && rng.chance(40))
    return {seek, delivery.group, delivery.partition, rng.between(0, delivery.first + 3)};
  if (plan_.extra == Extra::purges && rng.chance(12)) return {purge};
  if (plan_.extra == Extra::purges && rng.chance(12))
    return {delete_partition, std::nullopt, delivery.partition};
  QueueCall call{rng.pick({release, skip, dead_letter}), delivery.group, delivery.partition};
  if (call.action == dead_letter) call.error = any_error(rng);
  if (call.action != release && rng.chance(40)) call.first = call.last = delivery.first;
  return call;
}

QueueCall ControlsWorkload::draw_order(Client& client) const {
  Rng& rng = client.rng();
  QueueCall call{redrive, contract_.groups[rng.below(2)], any_partition(rng)};
  if (rng.chance(30)) return draw_unblocking(rng, call);
  if (rng.chance(60)) call.group.reset();
  if (rng.chance(60)) call.partition.reset();
  if (rng.chance(30)) {
    call.action = pause;
    if (call.group) call.partition.reset();
    return call;
  }
  call.id = client.uuid().str();
  if (rng.chance(30)) call.error = any_error(rng);
  return call;
}

// Pauses overlap, and some last until the drain.
Task<void> ControlsWorkload::operate(Client& client) {
  std::vector<QueueCall> undo;
  for (std::int64_t i = 0; i < 2 * kControls && active(); ++i) {
    co_await rest(client, kControls);
    QueueCall call = draw_order(client);
    if (!undo.empty() && client.rng().chance(60)) {
      call = undo.front();
      undo.erase(undo.begin());
    } else if (call.action == pause || (call.action == redrive && client.rng().chance(20))) {
      undo.emplace_back(call).action = call.action == pause ? resume : cancel;
    }
    co_await order(client, call);
  }
}

Task<void> ControlsWorkload::order(Client& client, QueueCall call) {
  if (call.action == pause || call.action == resume)
    return send(client, call,
                machine::PauseCommand{kQueue, call.group, call.partition, call.action == pause});
  if (call.action == purge || call.action == delete_partition)
    return send(client, call, machine::PurgeCommand{kQueue, call.partition, true});
  if (call.action == seek)
    return send(client, call,
                machine::SeekCommand{kQueue, *call.group, call.partition, {}, 0, 0, {}, call.first});
  if (call.action == cancel) return send(client, call, machine::RedriveCancelCommand{*Uuid::parse(call.id)});
  if (call.action == redrive) {
    // A low rate makes it last through a fault. The first step corrects the number that remain.
    const std::uint32_t rate = harness_.quiet ? 1000 : client.rng().pick({4U, 20U, 1000U});
    machine::RedriveStartCommand body{kQueue, *Uuid::parse(call.id), {}, rate, 1};
    body.filter.group = call.group;
    body.filter.partition = call.partition;
    if (!call.error.empty()) body.filter.error = call.error;
    return send(client, call, body);
  }
  machine::UnblockCommand body{kQueue, *call.partition, *call.group};
  if (call.action == skip) body.action = machine::UnblockCommand::Action::skip;
  if (call.action == dead_letter) body.action = machine::UnblockCommand::Action::dead_letter;
  if (call.first == call.last) body.offset = call.first;
  body.error = call.error;
  return send(client, call, body);
}

// These add what a successful response says to its call, and return whether it had an effect.
bool learn_from(QueueCall&, const auto&) {
  return true;
}
bool learn_from(QueueCall&, const machine::SeekOutcome& outcome) {
  return outcome.found;
}
bool learn_from(QueueCall& call, const machine::PushOutcome& outcome) {
  call.first = static_cast<std::int64_t>(outcome.batches.at(0).items.at(0).offset);
  call.last = call.first + std::ssize(call.messages) - 1;
  return true;
}
bool learn_from(QueueCall& call, const machine::UnblockOutcome& outcome) {
  call.pid = outcome.pid.value;
  if (call.first != call.last && outcome.offset >= 0) call.first = call.last = outcome.offset;
  return outcome.changed;
}

template <class Body>
Task<void> ControlsWorkload::send(Client& client, QueueCall call, Body body) {
  const CallId id = begin(std::move(call));
  const auto result = co_await submit<typename Body::Outcome>(client, std::move(body), kTimeoutUs);
  if (result) end(id, result->ok() && learn_from(history_[id], result->outcome), *result);
}

// The store only says when to stop. Whether anything was lost follows from the history.
Task<void> ControlsWorkload::finish(Client& client) {
  using Read = std::optional<Backlog>;
  const Client::Start<Read> read = [this](SimNode& node, UniqueFunction<void(Read)> done) {
    queen::start(node.broker().queries().barrier(),
                 [this, &node, done = std::move(done)](const RequestResult<void>& passed) mutable {
                   done(passed ? Read(read_backlog(node.broker().queries().state())) : Read());
                 });
  };
  while (!harness_.trace.failed()) {
    auto reply = co_await client.call<Read>(read, kTimeoutUs);
    Backlog backlog;
    if (reply && reply->value) {
      backlog = *reply->value;
      if (backlog.orders.empty() && backlog.groups.empty() && !backlog.redriving) co_return;
    }
    for (QueueCall& call : backlog.orders) {
      call.id = client.uuid().str();
      co_await order(client, call);
    }
    for (std::size_t i = 0; i < backlog.groups.size() && !harness_.trace.failed();) {
      const machine::PopCommand body = pop_command(client, kQueue, backlog.groups[i]);
      const std::vector<QueueCall> deliveries = co_await pop(client, body, false);
      if (deliveries.empty()) ++i;
      for (const QueueCall& delivery : deliveries)
        co_await ack(client, delivery, std::ssize(delivery.messages), AckStatus::completed);
      if (history_.size() > kCallsMax) harness_.trace.violate("progress", "deliveries do not end");
    }
    co_await client.sleep(300 * kMsUs);
  }
}

// Earlier redrives must end by themselves before another is ordered.
ControlsWorkload::Backlog ControlsWorkload::read_backlog(const query::StateReads& state) {
  Backlog out;
  const auto pauses = state.pauses(kDefaultTenant, kQueue).value();
  const auto view = state.rows().read();
  const store::Store& rows = *view;
  for (const auto& paused : pauses) out.orders.push_back({resume, paused.group, paused.partition});
  for (const std::string& group_name : contract_.groups) {
    const store::Group& group = *store::group_of(rows, kDefaultTenant, kQueue, group_name);
    store::each_pid(rows, group.queue, {}, [&](Pid pid) {
      if (!store::has_unread(rows, pid, group)) return true;
      out.groups.push_back(group_name);
      return false;
    });
  }
  for (const auto& job : machine::redrives_of(rows, kDefaultTenant))
    out.redriving = out.redriving || job.key.state == store::RedriveState::running;
  if (out.redriving) return out;
  bool any = false;
  rows.scan(store::Keyspace::dlq, store::kDlq.prefix(kDefaultTenant, kQueue), {},
            [&](BytesView, BytesView row) {
              check_not_left_behind(rows, store::decode_row<store::DeadLetterRow>(row).value());
              return any = true;
            });
  if (any) out.orders.push_back({redrive});
  return out;
}

void ControlsWorkload::check_not_left_behind(const store::Store& rows, const store::DeadLetterRow& row) {
  QueueCall failed{dead_letter, row.group, store::named_partition(rows, row.pid).value().partition,
                   row.offset, row.offset};
  failed.error = row.error;
  for (const QueueCall& job : history_) {
    const auto cancels = [&](const QueueCall& call) { return call.action == cancel && call.id == job.id; };
    if (job.action == redrive && job.effect == QueueCall::Effect::applied && row.failed_at <= job.before_us &&
        selects(job, failed) && std::ranges::none_of(history_, cancels))
      harness_.trace.violate("a redrive takes every match", "{} left {}", to_string(job), to_string(failed));
  }
}

void ControlsWorkload::check() {
  const ControlVerdict verdict = check_controls(history_, contract_);
  harness_.control_counts = verdict.counts;
  if (!verdict.rule.empty()) harness_.trace.violate(verdict.rule, "{}", verdict.what);
  FindingList found;
  machine::check_state(*harness_.node.broker().queries().state().rows().read(), "store", found);
  if (!found.all.empty()) harness_.trace.violate("rows are consistent", "{}", found.all.front().what);
}

}  // namespace

ControlsPlan draw_controls(Rng& rng, bool encrypted) {
  using Extra = ControlsPlan::Extra;
  ControlsPlan out;
  out.extra = rng.pick({Extra::none, Extra::none, Extra::seeks, Extra::purges, Extra::retention});
  out.partitions = rng.between(1, 3);
  out.consumers = rng.pick({2, 2, 3});
  out.retry_limit = rng.pick({0, 1, 4});
  out.encrypted = encrypted && rng.chance(60);
  out.failing_pct = rng.pick<std::uint64_t>({15, 15, 70});
  return out;
}

std::unique_ptr<Workload> make_controls(Harness& harness, ControlsPlan plan) {
  return std::make_unique<ControlsWorkload>(harness, plan);
}

}  // namespace queen::sim
