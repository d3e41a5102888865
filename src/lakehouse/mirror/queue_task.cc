#include "mirror/queue_task.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "base/backoff.h"
#include "mirror/commit/continuation.h"
#include "mirror/queue_run.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kClaimJitterUs = 200'000;
constexpr std::int64_t kMissingWaitUs = 5 * kSecondUs;
constexpr std::int64_t kFailedWaitUs = 60 * kSecondUs;

RunStop stop_from_exception(const std::exception& thrown) {
  return {QueueState::failed, std::string("the queue task threw an exception: ") + thrown.what()};
}

}  // namespace

Task<void> QueueTask::run() {
  while (true) {
    RunStop stop;
    try {
      co_await ownership_loop();
      break;
    } catch (const std::exception& thrown) {
      stop = stop_from_exception(thrown);
    }
    reset_run_state();
    const Next next = co_await on_run_ended(std::move(stop));
    if (next == Next::end) break;
  }
  co_await glue_.stop();
}

void QueueTask::note_request() {
  context_.schedule.knows_requests = false;
  context_.schedule.poll_at_us = 0;
  context_.wake();
}

Task<void> QueueTask::ownership_loop() {
  SinkContext& sink = context_.sink;
  context_.log.info("queue_task_started", {{"instance", sink.node.instance}});
  Next next = Next::again;
  while (next == Next::again && !context_.interrupt.stopping()) {
    // Report the queue as `claiming` while this node tries to get its lease. If this node has just handed the
    // queue off, it keeps reporting `released` until some node has the lease.
    if (context_.row.state != QueueState::released) context_.set_state(QueueState::claiming);
    Lease lease(sink.calls,
                {.key = lease_key(sink.unit.sink, context_.queue),
                 .instance = sink.node.instance,
                 .incarnation = make_incarnation(sink.random),
                 .has_any_instance = sink.node.is_only_owner},
                sink.node.queue_lease_ttl_us(), context_.log);

    const bool taken = co_await acquire(lease);
    if (!taken) break;
    // The lease is kept for a window that has waited, because another node would begin to wait anew.
    RunStop stop = co_await run_held(lease);
    while (stop.awaited_columns) {
      std::ignore = co_await lease.refresh();  // a short run ends before its first refresh
      stop = co_await run_held(lease);
    }
    if (stop.state == QueueState::crashed) {
      context_.set_state(QueueState::crashed);
      co_return;
    }

    // If this node gave up the lease because it cannot reach the bucket, that counts as handing the queue
    // off, not as losing the lease (`fenced`).
    if (sink.yielding && stop.state == QueueState::fenced) stop = {QueueState::drained, ""};
    co_await lease.release();
    reset_run_state();
    next = co_await on_run_ended(std::move(stop));
  }

  drop_tickets();
  sink.rebalancer.on_abandoned(context_.queue);
  context_.log.info("queue_drained");
}

Task<bool> QueueTask::acquire(Lease& lease) {
  while (!context_.interrupt.stopping()) {
    drop_hand_off();
    std::optional<LeasePollResult> found = co_await poll_lease(lease);
    if (!found) continue;

    bool taken = false;
    if (found->row == LeasePollResult::Row::other) {
      co_await wait_while_held(std::move(found->holder));
    } else if (context_.sink.yielding) {
      co_await context_.interrupt.pause(lease.refresh_every_us());
    } else if (found->row == LeasePollResult::Row::mine) {
      take_tickets();
      taken = co_await claim(lease);
    } else {
      taken = co_await claim_after_delay(lease);
    }
    if (taken) co_return true;
    drop_tickets();
  }
  co_return false;
}

// Claims a queue's free lease after a delay that grows with this node's load, so that the least loaded node
// gets it. Polls the lease in the meantime.
Task<bool> QueueTask::claim_after_delay(Lease& lease) {
  SinkContext& sink = context_.sink;
  take_tickets();
  ClaimTiming timing{.found_free_us = context_.now_us(),
                     .jitter_us = random_delay_us(sink.random, kClaimJitterUs),
                     .lease_ttl_us = sink.node.lease_ttl_us,
                     .handed_off_at_us = handed_off_at_us_};

  const std::int64_t poll_interval = sink.node.lease_ttl_us / 3;
  std::int64_t poll_at = timing.found_free_us + poll_interval;
  while (!context_.interrupt.stopping() && !sink.yielding) {
    timing.node_load = node_ticket_.ahead();
    timing.sink_load = context_.absent ? sink.claims.size() : context_.sink_ticket.ahead();
    timing.share = context_.absent ? fair_share(sink.queues + 1, sink.nodes) : sink.share();
    const std::int64_t now = context_.now_us();
    const std::int64_t wait = claim_at_us(timing) - now;
    if (wait <= 0) co_return co_await claim(lease);

    co_await context_.interrupt.pause(std::min(wait, std::max<std::int64_t>(poll_at - now, 1)));
    if (context_.now_us() < poll_at) continue;
    poll_at = context_.now_us() + poll_interval;
    auto found = co_await poll_lease(lease);
    if (!found || found->row != LeasePollResult::Row::free) co_return false;
  }
  co_return false;
}

// Counts this queue in the two totals that spread queues evenly over the nodes: the queues that this node
// copies or is claiming for all sinks, and those for this sink. A queue that does not exist counts only in
// the first.
void QueueTask::take_tickets() {
  node_ticket_ = context_.sink.shared.claims.take();
  context_.sink_ticket = context_.absent ? ClaimOrder::Ticket() : context_.sink.claims.take();
}

void QueueTask::drop_tickets() {
  node_ticket_ = ClaimOrder::Ticket();
  context_.sink_ticket = ClaimOrder::Ticket();
}

Task<std::optional<LeasePollResult>> QueueTask::poll_lease(Lease& lease) {
  auto found = co_await lease.poll();
  if (found) {
    if (found->row == LeasePollResult::Row::other) failures_ = 0;
    co_return std::move(*found);
  }
  co_await wait_after_failure(found.error());
  co_return std::nullopt;
}

Task<bool> QueueTask::claim(Lease& lease) {
  auto claimed = co_await lease.claim();
  if (!claimed) {
    co_await wait_after_failure(claimed.error());
    co_return false;
  }
  failures_ = 0;
  if (claimed->taken) co_return true;
  co_await wait_while_held(std::move(claimed->holder));
  co_return false;
}

Task<void> QueueTask::wait_after_failure(const CallError& error) {
  SinkContext& sink = context_.sink;
  const std::int64_t ttl = sink.node.lease_ttl_us;
  context_.record_error("cannot_claim", format_error("lease claim", error));
  // Include the queue in this node's health check, which fails if the queue lags for too long. Without access
  // to the lease, the node cannot tell whether another node is copying the queue.
  sink.board.health_begin(context_.queue, context_.now_us());

  std::int64_t wait =
      Backoff(kSecondUs, ttl).after(failures_++) + random_delay_us(sink.random, kClaimJitterUs);
  if (!error.retriable()) wait = ttl;
  co_await context_.interrupt.pause(wait);
}

Task<void> QueueTask::wait_while_held(std::string holder) {
  SinkContext& sink = context_.sink;
  drop_tickets();
  if (holder != last_holder_) context_.log.info("queue_held_elsewhere", {{"owner", holder}});
  // A node releases the lease of a nonexistent queue almost at once. So if two successive polls find the same
  // holder, the queue is taken to exist.
  if (holder == last_holder_) context_.set_absent(false);
  last_holder_ = holder;

  QueueRow& row = context_.row;
  row.held_by = std::move(holder);
  row.failing = false;
  row.complete_through = row.safe_time = row.lag_us = std::nullopt;
  row.buffered_bytes = row.partitions = 0;
  row.redo = false;
  row.table.reset();
  row.glue.reset();
  row.latest.reset();
  row.missing_files.clear();
  row.columns = {};
  row.columns_warning.clear();
  sink.board.health_forget(context_.queue);
  context_.set_state(QueueState::held);
  sink.rebalancer.on_held_elsewhere(context_.queue);

  const std::size_t held = sink.claims.size();
  const std::int64_t wait = lease_poll_delay_us(sink.node.lease_ttl_us, held, sink.share(),
                                                random_delay_us(sink.random, kClaimJitterUs));
  co_await context_.interrupt.pause(wait);
  if (context_.interrupt.any() && !context_.interrupt.stopping()) context_.interrupt.hand_off_done();
}

Task<RunStop> QueueTask::run_held(Lease& lease) {
  SinkContext& sink = context_.sink;
  if (last_holder_ != sink.node.instance)
    context_.log.info("queue_owned", {{"instance", sink.node.instance}});
  last_holder_ = sink.node.instance;
  context_.row.owned_here = true;
  context_.row.held_by.clear();
  sink.board.health_begin(context_.queue, context_.now_us());
  sink.shared.metrics.begin_queue(sink.tenant, context_.queue, sink.unit.kind.format);

  // Cancel this queue's in-flight requests as soon as the node stops being its owner.
  lease.on_lost([this] {
    s3::ObjectStore& store = context_.sink.store.store();
    store.cancel_keys(queue_prefixes(context_.path));
    if (context_.redo_path.prefix != context_.path.prefix)
      store.cancel_keys(queue_prefixes(context_.redo_path));
    context_.wake();
  });

  TaskGroup background(sink.executor);
  QueueRun run(context_, lease, glue_);
  background.start(run.watch());

  // A node that cannot reach the bucket gives up its queues.
  sink.renewer.add(lease, [this, &lease] {
    if (!context_.sink.yielding || lease.lost()) return;
    lease.mark_lost();
    context_.interrupt.hand_off();  // wakes the queue's task if it is sleeping before a retry
  });

  // An exception fails only this queue, which is tried again after a minute.
  RunStop stop;
  try {
    stop = co_await run.run();
  } catch (const std::exception& thrown) {
    stop = stop_from_exception(thrown);
  }

  co_await run.finish();
  run.end_watch();
  co_await sink.renewer.remove(lease);
  try {
    co_await background.join();
  } catch (const std::exception& thrown) {
    stop = stop_from_exception(thrown);
  }
  co_return stop;
}

void QueueTask::reset_run_state() {
  QueueRow& row = context_.row;
  row.owned_here = false;
  context_.set_checkpoint_bytes(0);
  row.buffered_bytes = 0;
  row.partitions = 0;
  row.redo = false;
  row.swept_partitions.reset();
  row.checkpoint_age_windows.reset();
  context_.sink.shared.memory.leave(context_.memory_key);
  drop_tickets();
}

// Discards a request to give the queue to another node, if it arrived while this node was not copying the
// queue.
void QueueTask::drop_hand_off() {
  if (!context_.interrupt.any() || context_.interrupt.stopping()) return;
  context_.interrupt.hand_off_done();
  context_.sink.rebalancer.on_abandoned(context_.queue);
}

Task<QueueTask::Next> QueueTask::wait_before_retry(std::int64_t us) {
  drop_hand_off();  // an old request to give up the queue must not cut this pause short
  co_await context_.interrupt.pause(us);
  drop_hand_off();
  co_return context_.interrupt.stopping() ? Next::end : Next::again;
}

Task<QueueTask::Next> QueueTask::on_run_ended(RunStop stop) {
  SinkContext& sink = context_.sink;
  context_.set_absent(stop.state == QueueState::missing);
  context_.row.failing = stop.state == QueueState::failed;
  // Remove the queue from this node's health check, unless copying it failed or the lease was lost
  // (`fenced`). A node that keeps losing the lease makes no progress either, so in both cases the queue's lag
  // counts until another node holds the lease.
  if (stop.state != QueueState::failed && stop.state != QueueState::fenced)
    sink.board.health_forget(context_.queue);

  if (stop.state == QueueState::drained && !context_.interrupt.stopping()) {
    context_.interrupt.hand_off_done();
    handed_off_at_us_ = context_.now_us();
    sink.rebalancer.on_released(context_.queue, context_.now_us());
    sink.shared.metrics.count_hand_off(sink.tenant);
    context_.log.info("queue_handed_off");
    context_.set_state(QueueState::released);
    co_return Next::again;
  }

  if (stop.state == QueueState::failed || stop.state == QueueState::fenced)
    context_.row.last_error = LastError{.at_us = sink.executor.clock().wall_us(), .message = stop.why};
  context_.set_state(stop.state);
  if (stop.state == QueueState::drained) co_return Next::end;
  if (stop.state == QueueState::claiming) co_return Next::again;

  if (stop.state != QueueState::missing) missing_logged_ = false;
  if (stop.state == QueueState::missing) {
    if (!missing_logged_) context_.log.info("queue_missing", {{"retry_ms", 5000}});
    missing_logged_ = true;
    if (stop.idle && !glue_.busy() && context_.now_us() > keep_until_us_) co_return Next::end;
    co_return co_await wait_before_retry(kMissingWaitUs);
  }

  if (stop.state == QueueState::fenced) {
    context_.log.warn("queue_fenced", {{"reason", stop.why}});
    co_return co_await wait_before_retry(sink.node.lease_ttl_us);
  }

  context_.log.error("queue_failed", {{"reason", stop.why}, {"retry_ms", 60000}});
  if (!stop.continuable) co_return co_await wait_before_retry(kFailedWaitUs);
  drop_hand_off();
  co_await wait_for_continuation(context_, kFailedWaitUs);
  co_return co_await wait_before_retry(0);
}

}  // namespace queen::sink
