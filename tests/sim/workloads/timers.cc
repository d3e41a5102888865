#include "sim/workloads/timers.h"

#include <array>

#include "query/state/timer_reads.h"
#include "sim/models/timer_model.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using Status = machine::TimerOpOutcome::Status;

constexpr std::int64_t kTimerPollUs = 200 * kMsUs;
constexpr std::int64_t kSettleUs = 10 * kSecondUs;  // time to recover from a freeze or a firing backoff
constexpr std::int64_t kLateUsMax = 2 * kSecondUs;  // firing delay allowed on an idle node
constexpr std::size_t kPageMax = 1000;

class TimersWorkload final : public Workload {
 public:
  TimersWorkload(Harness& harness, TimersPlan plan)
      : harness_(harness), plan_(std::move(plan)), tasks_(harness.clients.lane), model_(harness.trace) {}

  std::string_view name() const override { return "timers"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override { model_.check(harness_.messages.logs()); }

 private:
  struct TimerRequest {
    TimerName name;
    machine::TimerOp op;
  };

  Task<void> run();
  Task<void> run_client(Client& client);
  Task<void> wait_for_all(Client& client);
  std::vector<TimerRequest> draw_call(Client& client);
  machine::TimerOp draw_op(Client& client, const TimerQueuePlan& queue);
  void record_response(Client& client, const std::vector<TimerRequest>& requests,
                       const CallResult<machine::TimersOutcome>& result);
  void record_op(Client& client, const TimerRequest& request, const machine::TimerOpOutcome& outcome,
                 CallTimes times);
  // Counts pending timers. If `settled`, an overdue timer is a violation.
  std::size_t pending(bool settled);

  Harness& harness_;
  TimersPlan plan_;
  Tasks tasks_;
  TimerModel model_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::uint64_t ids_ = 0;
};

void TimersWorkload::start() {
  clients_.push_back(harness_.new_client());
  tasks_.start(run());
}

Task<void> TimersWorkload::run() {
  Client& admin = *clients_.front();
  for (const auto& queue : plan_.queues) {
    harness_.messages.set_rules(queue.name, {0, queue.configured, queue.encrypted});
    if (!queue.configured) continue;
    machine::ConfigureCommand body;
    body.queue = queue.name;
    body.queue_uuid = admin.uuid();
    // Deduplication would hide a timer that fires twice. Queues that are not configured keep it.
    body.integers = {{"encryptionEnabled", queue.encrypted}, {"dedupWindowSeconds", 0}};
    co_await configure(admin, body);
  }
  for (std::int64_t i = 0; i < plan_.clients; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(run_client(*clients_.back()));
  }
}

machine::TimerOp TimersWorkload::draw_op(Client& client, const TimerQueuePlan& queue) {
  Rng& rng = client.rng();
  machine::TimerOp op;
  op.queue = queue.name;
  op.key = fmt::format("k/{}", rng.below(static_cast<std::uint64_t>(plan_.keys)));
  if (rng.chance(35)) {
    op.kind = machine::TimerOp::Kind::cancel;
    return op;
  }
  op.partition = fmt::format("p{}", rng.below(static_cast<std::uint64_t>(queue.partitions)));
  op.transaction_id = fmt::format("{}/{}/t{}-{}", queue.name, op.partition, client.endpoint(), ++ids_);
  op.delay_us = rng.pick<std::int64_t>(
      {-kSecondUs, 0, 1, 50 * kMsUs, rng.between(0, plan_.delay_us_max), rng.between(0, plan_.delay_us_max)});
  op.message_id = client.uuid();
  op.payload =
      maybe_encrypt(client, payload_of(op.transaction_id), queue.encrypted ? harness_.cipher : nullptr);
  op.encrypted = queue.encrypted;
  return op;
}

// Generates operations on distinct timers.
std::vector<TimersWorkload::TimerRequest> TimersWorkload::draw_call(Client& client) {
  std::map<TimerName, machine::TimerOp> ops;
  for (std::int64_t count = client.rng().pick({1, 1, 2, 4}); count > 0; --count) {
    auto op = draw_op(client, plan_.queues[client.rng().below(plan_.queues.size())]);
    ops.try_emplace({op.queue, op.key}, op);
  }
  std::vector<TimerRequest> requests;
  for (auto& [name, op] : ops) requests.push_back({name, std::move(op)});
  return requests;
}

Task<void> TimersWorkload::run_client(Client& client) {
  for (std::int64_t i = 0; i < plan_.calls && !harness_.quiet; ++i) {
    const std::vector<TimerRequest> requests = draw_call(client);
    machine::TimersCommand body;
    for (const auto& [name, op] : requests) {
      const bool schedules = op.kind == machine::TimerOp::Kind::schedule;
      if (schedules) harness_.messages.sending({name.queue, op.partition}, op.transaction_id);
      model_.sending(name, op.transaction_id);
      body.ops.push_back(op);
    }
    ++harness_.calls;
    const auto result = co_await submit<machine::TimersOutcome>(client, std::move(body), kCallTimeoutUs);
    if (result) record_response(client, requests, *result);
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

void TimersWorkload::record_response(Client& client, const std::vector<TimerRequest>& requests,
                                     const CallResult<machine::TimersOutcome>& result) {
  ++harness_.responses;
  if (!result.ok()) {
    client.trace().note("client", "{} timers rejected: {}", client.endpoint(), result.code);
    for (const auto& [name, op] : requests) model_.rejected(name, op.transaction_id);
    return;
  }
  for (std::size_t i = 0; i < requests.size(); ++i)
    record_op(client, requests[i], result.outcome.ops.at(i), {result.before_us, result.after_us});
}

void TimersWorkload::record_op(Client& client, const TimerRequest& request,
                               const machine::TimerOpOutcome& outcome, CallTimes times) {
  const auto& [name, op] = request;
  constexpr std::array kNames = {"scheduled", "rescheduled", "cancelled", "absent"};
  client.trace().note("client", "{} timer {}/{} {} {} for {} in ({}, {}]", client.endpoint(), name.queue,
                      name.key, kNames.at(static_cast<std::size_t>(outcome.status)), outcome.transaction_id,
                      outcome.deliver_at, times.before_us, times.after_us);
  const bool schedules = op.kind == machine::TimerOp::Kind::schedule;
  const bool was_scheduled = outcome.status == Status::scheduled || outcome.status == Status::rescheduled;
  if (schedules != was_scheduled)
    return harness_.trace.violate("timer responses match requests", "{}/{}", name.queue, name.key);
  if (outcome.status == Status::absent) return model_.absent(name, times);
  if (outcome.status == Status::cancelled) return model_.cancelled(name, outcome.transaction_id, times);
  if (outcome.transaction_id != op.transaction_id || outcome.message_id != op.message_id)
    harness_.trace.violate("timer responses match requests", "{}/{} {}", name.queue, name.key,
                           op.transaction_id);
  model_.scheduled(name,
                   {op.transaction_id, op.partition, outcome.deliver_at - op.delay_us, outcome.deliver_at,
                    outcome.status == Status::rescheduled},
                   times);
}

void TimersWorkload::drain() {
  clients_.push_back(harness_.new_client());
  tasks_.start(wait_for_all(*clients_.back()));
}

Task<void> TimersWorkload::wait_for_all(Client& client) {
  const std::int64_t from = harness_.scheduler.now_us();
  for (;;) {
    const bool settled = harness_.scheduler.now_us() - from > kSettleUs;
    if (harness_.trace.failed() || (harness_.node.up() && pending(settled) == 0)) co_return;
    co_await client.sleep(kTimerPollUs);
  }
}

std::size_t TimersWorkload::pending(bool settled) {
  const query::TimerReads reads(harness_.node.broker().queries().state());
  const std::int64_t wall = harness_.node.calls().clock().wall_us();
  std::size_t count = 0;
  for (const auto& queue : plan_.queues) {
    for (const auto& timer : reads.page(kDefaultTenant, queue.name, {}, kPageMax).timers) {
      ++count;
      if (settled && timer.row.due() + kLateUsMax < wall)
        harness_.trace.violate("timers fire in time", "{}/{} {} was due {} us ago", queue.name, timer.key,
                               timer.row.transaction_id, wall - timer.row.due());
    }
  }
  return count;
}

}  // namespace

TimersPlan draw_timers(Rng& rng, bool small, bool encrypted) {
  TimersPlan out;
  const std::int64_t queues = small ? rng.pick({1, 1, 2}) : rng.between(1, 3);
  for (std::int64_t i = 0; i < queues; ++i) {
    TimerQueuePlan queue;
    queue.name = fmt::format("timed{}", i);
    queue.partitions = small ? rng.pick({1, 2}) : rng.pick({1, 3, 8});
    queue.encrypted = encrypted && rng.chance(60);
    queue.configured = queue.encrypted || rng.chance(60);
    out.queues.push_back(queue);
  }
  out.clients = small ? rng.pick({1, 2}) : rng.between(1, 4);
  out.calls = small ? rng.pick({2, 5, 9}) : rng.pick({10, 30, 80});
  out.keys = rng.pick({1, 3, 10});
  out.pause_us_max = rng.pick({kMsUs, 50 * kMsUs, 400 * kMsUs});
  out.delay_us_max = rng.pick({100 * kMsUs, kSecondUs, 4 * kSecondUs});
  return out;
}

std::unique_ptr<Workload> make_timers(Harness& harness, TimersPlan plan) {
  return std::make_unique<TimersWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
