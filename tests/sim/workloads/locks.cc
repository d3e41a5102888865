#include "sim/workloads/locks.h"

#include <charconv>

#include "broker/locks/lock_protocol.h"
#include "sim/models/lock_model.h"
#include "sim/runtime/log_time.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

constexpr const char* kGuarded = "guarded";

struct LockResponse : broker::LockResult {
  LockModel::Times times;  // log times of its last call
};
struct Handle {
  Permit permit;
  std::string owner;
  std::uint64_t token = 0;
  LockModel::HoldId hold = 0;
};

class LocksWorkload final : public Workload {
 public:
  LocksWorkload(Harness& harness, LocksPlan plan)
      : harness_(harness),
        plan_(std::move(plan)),
        tasks_(harness.clients.lane),
        time_(harness.node, harness.scheduler),
        model_(harness.trace) {}

  std::string_view name() const override { return "locks"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void check() override;

 private:
  Task<void> run_client(Client& client);
  Task<void> hold(Client& client, Handle handle);
  // Returns nullopt if the outcome is unknown.
  Task<std::optional<LockResponse>> run(Client& client, broker::LockOp op);
  // `dead_from_us` is a log time by which the token was certainly stale.
  Task<void> work(Client& client, Handle handle, std::int64_t dead_from_us = INT64_MAX);
  // Returns false if the lock was lost or the outcome is unknown.
  Task<bool> renew(Client& client, Handle& handle);
  // Returns the log time by which the lock was released, or INT64_MAX if unknown.
  Task<std::int64_t> release(Client& client, Handle handle);

  Harness& harness_;
  LocksPlan plan_;
  Tasks tasks_;
  LogTime time_;
  LockModel model_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::uint64_t ids_ = 0;
};

void LocksWorkload::start() {
  harness_.messages.set_rules(kGuarded, {});
  for (std::int64_t i = 0; i < plan_.clients; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(run_client(*clients_.back()));
  }
}

// Drives the lock protocol for one operation, as the HTTP route does.
Task<std::optional<LockResponse>> LocksWorkload::run(Client& client, broker::LockOp op) {
  LockResponse response;
  response.times.called_us = harness_.scheduler.now_us();
  broker::LockBatch batch({std::move(op)}, client.rng().random());
  while (auto next = batch.next_command()) {
    machine::KvCommand body = *std::move(next);
    ++harness_.calls;
    const auto result = co_await submit<machine::KvOutcome>(client, std::move(body), kCallTimeoutUs);
    if (!result || !result->ok()) co_return std::nullopt;
    ++harness_.responses;
    time_.note(result->after_us);
    response.times.before_us = result->before_us;
    response.times.after_us = result->after_us;
    batch.on_outcome(result->outcome);
  }
  response.times.returned_us = harness_.scheduler.now_us();
  static_cast<broker::LockResult&>(response) = batch.results().front();
  client.trace().note("client", "{} lock in ({}, {}]: success {} slot {} token {} {}", client.endpoint(),
                      response.times.before_us, response.times.after_us, response.success, response.slot,
                      response.token, response.reason);
  co_return response;
}

Task<void> LocksWorkload::run_client(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.rounds && !harness_.quiet && !harness_.trace.failed(); ++i) {
    const std::size_t lock = rng.below(plan_.limits.size());
    broker::LockOp op;
    op.kind = broker::LockKind::acquire;
    op.name = fmt::format("lock{}", lock);
    op.limit = plan_.limits[lock];
    op.owner = fmt::format("client{}-{}", client.endpoint(), i);  // unique per acquisition
    op.ttl_seconds = rng.between(1, plan_.ttl_seconds_max);
    const std::string owner = *op.owner, name = op.name;
    const std::int64_t ttl_us = op.ttl_seconds * kSecondUs;
    const auto response = co_await run(client, op);
    if (response && response->success && !response->already) {
      Handle handle{{name, response->slot}, owner, response->token, 0};
      handle.hold = model_.granted(handle.permit, owner, response->token, ttl_us, response->times);
      co_await hold(client, std::move(handle));
    }
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
  }
}

Task<void> LocksWorkload::hold(Client& client, Handle handle) {
  Rng& rng = client.rng();
  for (std::int64_t steps = rng.between(0, 3); steps > 0; --steps) {
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
    if (rng.chance(60)) {
      co_await work(client, handle);
      continue;
    }
    const Handle old = handle;
    const bool still = co_await renew(client, handle);
    if (!still) break;
    if (rng.chance(20)) co_await work(client, old, model_.token_issued_by(handle.permit, handle.token));
  }
  std::int64_t dead_from_us = INT64_MAX;
  if (rng.chance(75)) dead_from_us = co_await release(client, handle);
  if (!rng.chance(30)) co_return;
  co_await client.sleep(rng.between(0, plan_.ttl_seconds_max * kSecondUs));  // a stale holder
  co_await work(client, handle, dead_from_us);
}

// Pushes a fenced message, which must not be stored after one from a later holder.
Task<void> LocksWorkload::work(Client& client, Handle handle, std::int64_t dead_from_us) {
  Batches batches;
  const PartitionName where{kGuarded, "p"};
  batches.emplace_back(where, std::vector{LockModel::guarded_id(handle.permit, handle.token, ++ids_)});
  harness_.messages.sending(where, batches[0].second[0]);
  machine::TransactionCommand body;
  body.push = push_command(harness_, client, batches);
  machine::KvOp& guard = body.kv.ops.emplace_back();
  guard.kind = machine::KvKind::check;
  guard.ns = "queen-locks";
  guard.key = fmt::format("{}#{}", handle.permit.lock, handle.permit.slot);
  guard.expect = handle.token;
  guard.required = true;
  ++harness_.calls;
  const auto result = co_await submit<machine::TransactionOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result || !result->ok()) co_return;
  ++harness_.responses;
  client.trace().note("client", "{} {}: {}", client.endpoint(), batches[0].second[0],
                      result->outcome.reason.empty() ? "done" : result->outcome.reason);
  if (!result->outcome.reason.empty()) co_return;
  if (result->before_us >= dead_from_us)
    harness_.trace.violate("stale tokens are fenced", "{} done after {}, its token was dead by {}",
                           batches[0].second[0], result->before_us, dead_from_us);
  harness_.messages.stored(where, batches[0].second[0], result->outcome.push.batches.at(0).items.at(0).offset,
                           result->before_us, result->after_us);
}

Task<bool> LocksWorkload::renew(Client& client, Handle& handle) {
  broker::LockOp op;
  op.kind = broker::LockKind::renew;
  op.name = handle.permit.lock;
  op.slot = handle.permit.slot;
  op.token = handle.token;
  op.owner = handle.owner;
  op.ttl_seconds = client.rng().between(1, plan_.ttl_seconds_max);
  const std::int64_t ttl_us = op.ttl_seconds * kSecondUs;
  const std::int64_t timestamp_us = time_.timestamp_us();
  const auto response = co_await run(client, std::move(op));
  if (!response) {
    model_.maybe_renewed(handle.permit, handle.hold, ttl_us, timestamp_us);
    co_return false;
  }
  if (!response->success) {
    LockModel::Times times = response->times;
    times.after_us = time_.at_most_us();  // a read has no log timestamp
    model_.lost(handle.permit, handle.hold, times);
    co_return false;
  }
  handle.token = response->token;
  model_.renewed(handle.permit, handle.hold, response->token, ttl_us, response->times);
  co_return true;
}

Task<std::int64_t> LocksWorkload::release(Client& client, Handle handle) {
  broker::LockOp op;
  op.kind = broker::LockKind::release;
  op.name = handle.permit.lock;
  op.slot = handle.permit.slot;
  op.token = handle.token;
  model_.releasing(handle.permit, handle.hold, time_.timestamp_us());
  const auto response = co_await run(client, std::move(op));
  co_return response && response->success ? response->times.after_us : INT64_MAX;
}

void LocksWorkload::check() {
  model_.check();
  model_.check_fences(harness_.messages.logs(), kGuarded);
}

}  // namespace

LocksPlan draw_locks(Rng& rng, bool small, bool /*encrypted*/) {
  LocksPlan out;
  out.clients = rng.pick({2, 3, 4});
  for (std::int64_t locks = rng.pick({1, 1, 2}); locks > 0; --locks)
    out.limits.push_back(rng.pick<std::uint32_t>({1, 1, 2, 3}));
  out.rounds = small ? rng.pick({1, 2, 4}) : rng.pick({5, 20, 40});
  out.pause_us_max = rng.pick({kMsUs, 100 * kMsUs, kSecondUs});
  out.ttl_seconds_max = rng.pick({1, 2, 5});
  return out;
}

std::unique_ptr<Workload> make_locks(Harness& harness, LocksPlan plan) {
  return std::make_unique<LocksWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
