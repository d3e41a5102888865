#include "sink/runtime/sink_unit.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>

#include "latest/keeper.h"
#include "machine/model/sink_keys.h"
#include "maintenance/maintainer.h"
#include "mirror/commit/tombstones.h"
#include "mirror/erasure/erasure_log.h"
#include "sink_format/erasure_record.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kProbeLogUs = 30 * kSecondUs;
constexpr std::int64_t kListEveryAtLeastUs = kSecondUs;
constexpr int kListEveryIntervals = 10;
constexpr std::uint32_t kUnknownLossesShownMax = 100;

// How long the task of a deleted queue is kept, so that the last values of its metrics can be scraped.
constexpr std::int64_t kDeletedQueueKeptUs = 120 * kSecondUs;

std::int64_t queue_list_interval_us(const NodeSettings& node) {
  return std::max(kListEveryAtLeastUs, node.discovery_interval_us * kListEveryIntervals);
}

// The lists take time for each queue. A new queue need not wait for them if the broker reports it.
std::int64_t list_age_us_max(const SinkContext& sink) {
  constexpr std::int64_t kUsPerQueue = 10 * kMsUs, kAgeUsMax = kDeletedQueueKeptUs / 2;
  return sink.quiet ? std::min(kUsPerQueue * static_cast<std::int64_t>(sink.queues), kAgeUsMax) : 0;
}

}  // namespace

std::string format_probe_error(const UnitSettings& unit, const s3::S3Error& error) {
  if (unit.is_directory()) return error.message;
  return fmt::format(
      "the bucket {} at {} is not accessible: {}. The sink needs s3:PutObject, s3:GetObject and "
      "s3:ListBucket on {}/*; QUEEN_S3_PATH_STYLE=true is usually required for a gateway",
      unit.bucket, unit.endpoint, error.message, unit.prefix);
}

SinkUnit::SinkUnit(SinkContext& sink)
    : sink_(sink),
      interrupt_(sink.executor),
      presence_(sink.calls,
                {.sink = sink.unit.sink,
                 .instance = sink.node.instance,
                 .incarnation = make_incarnation(sink.random)},
                sink.node.lease_ttl_us, sink.random, sink.log, sink.node.bounds),
      tasks_(sink.executor) {}

Task<void> SinkUnit::run(Registration registration) {
  co_await register_sink(registration);
  const bool reachable = co_await probe_bucket();
  if (!reachable) co_return;

  TaskGroup background(sink_.executor);
  const auto on_change = [&executor = sink_.executor, signal = has_changes_] {
    executor.post([signal] { signal->set(); });
  };
  if (TakeChanges take = sink_.calls.follow_changes(on_change)) {
    sink_.quiet.emplace();
    background.start(stop_on_exception(follow_changes(std::move(take))));
  }

  for (const std::string& queue : sink_.unit.queues) add_queue(queue);
  background.start(stop_on_exception(presence_.run(interrupt_, sink_.nodes)));
  background.start(stop_on_exception(monitor_.watch()));
  background.start(stop_on_exception(monitor_.probe()));
  background.start(stop_on_exception(watch_losses()));
  background.start(stop_on_exception(rebalance_loop()));
  background.start(stop_on_exception(publish_assignment()));
  if (sink_.unit.all_queues) background.start(stop_on_exception(watch_queues()));
  const auto maintain = [this](const std::string& queue) {
    add_queue(queue);
    wake_queues({.queues = {queue}});
  };
  if (sink_.calls.erasures() != nullptr)
    background.start(stop_on_exception(sync_erasures(sink_, interrupt_, maintain)));

  co_await background.join();
  co_await tasks_.join();
  co_await stop_on_exception(presence_.leave());
  sink_.log.info("sink_stopped", {{"sink", sink_.unit.sink}});
}

// Awaits `part`, one of the sink's tasks. If it throws, stops the whole sink gracefully, so that its queues
// release their leases.
Task<void> SinkUnit::stop_on_exception(Task<void> part) {
  try {
    co_await std::move(part);
  } catch (const std::exception& thrown) {
    if (failure_.empty()) failure_ = thrown.what();
    stop();
  }
}

void SinkUnit::stop() {
  interrupt_.stop();
  has_changes_->set();
  // While the sink tests the bucket at startup no other request is in flight, so all requests can be
  // cancelled to end the test's retries.
  if (probing_) sink_.store.store().cancel();
  monitor_.cancel_probe();
  sink_.store.store().cancel_keys({erasures_folder(sink_.unit.prefix, sink_.tenant)});
  for (auto& [name, task] : queues_) task->stop();
}

void SinkUnit::add_queue(const std::string& queue) {
  if (interrupt_.stopping()) return;
  auto& task = queues_[queue];
  if (!task) {
    task = std::make_unique<QueueTask>(sink_, queue);
    // Count the queue among the sink's existing queues. Its task undoes that if the broker has no such queue.
    ++sink_.queues;
    keys_.add(queue);
    tasks_.start(stop_on_exception(run_queue(queue)));
  }
  if (sink_.unit.all_queues)
    task->keep_until(sink_.executor.clock().mono_us() + queue_list_interval_us(sink_.node) +
                     kDeletedQueueKeptUs);
}

Task<void> SinkUnit::run_queue(std::string queue) {
  QueueTask& task = *queues_.at(queue);
  co_await task.run();
  if (interrupt_.stopping() || task.state() != QueueState::missing) co_return;
  queues_.erase(queue);
  keys_.remove(queue);
  sink_.board.forget_queue(queue);
  sink_.shared.metrics.forget_queue(sink_.tenant, queue);
}

// Stores the KV rows that tell the broker which queues this sink copies, and when the sink first started. It
// runs before the bucket is tested, so that the rows cover queues that are created or deleted while the
// bucket is unreachable.
Task<void> SinkUnit::register_sink(const Registration& registration) {
  const UnitSettings& unit = sink_.unit;
  const std::int64_t started_at_us = co_await start_time(registration);
  std::vector<std::string> keys;
  std::vector<machine::KvOp> batch;
  if (unit.start == StartFrom::new_queues) keys.push_back(first_start_key(unit.sink));
  // A sink that does not ask the log to wait for it withdraws the request of an earlier start.
  if (unit.holds)
    keys.push_back(machine::hold_key(unit.sink));
  else
    batch.push_back(kv_delete(machine::hold_key(unit.sink), std::nullopt));
  if (unit.all_queues) keys.push_back(mirror_all_key(unit.sink));
  for (const std::string& queue : unit.queues) keys.push_back(mirror_key(unit.sink, queue));

  for (const std::string& key : keys) {
    if (batch.size() == sink_.node.bounds.registered_rows) {
      co_await write_until_done(batch, registration);
      batch.clear();
    }
    batch.push_back(kv_put(key, encode_start(started_at_us), std::nullopt));
    batch.back().kind = machine::KvKind::put_if_absent;
  }
  co_await write_until_done(std::move(batch), registration);
  if (registration.on_attempted) registration.on_attempted();
}

// Returns the time to store as the sink's first start. Queues created after it are copied from their
// beginning, so it must be on the clock that stamps log entries, and must not be late. A KV write returns
// that clock's time; subtracting the time since the start gives a value that is early by at most the write's
// latency.
Task<std::int64_t> SinkUnit::start_time(const Registration& registration) {
  constexpr std::int64_t kClockRowSeconds = 1;
  if (sink_.unit.start != StartFrom::new_queues || !registration.started_mono_us)
    co_return registration.enabled_at_us;
  std::vector<machine::KvOp> batch{kv_put(clock_key(sink_.unit.sink), "null", kClockRowSeconds)};
  const auto written = co_await write_until_done(std::move(batch), registration);
  if (!written || written->ops.empty() || !written->ops[0].row) co_return registration.enabled_at_us;
  const std::int64_t elapsed_us = sink_.executor.clock().mono_us() - *registration.started_mono_us;
  co_return std::min(registration.enabled_at_us, written->ops[0].row->updated_at - elapsed_us);
}

Task<std::optional<machine::KvOutcome>> SinkUnit::write_until_done(std::vector<machine::KvOp> batch,
                                                                   const Registration& registration) {
  // The default pause before a failed KV write is retried. It is short, because no queue is copied until
  // these writes have registered the sink.
  constexpr std::int64_t kRetryUs = 250'000;
  while (!interrupt_.stopping()) {
    auto written = co_await sink_.calls.kv(batch);
    if (written) co_return std::move(*written);
    if (registration.on_attempted) registration.on_attempted();
    if (const auto suppressed =
            sink_.limit.allow("register", sink_.executor.clock().mono_us(), kLogIntervalUs))
      sink_.log.warn("kv_failed",
                     {{"error", format_error("kv register", written.error())}, {"suppressed", *suppressed}});
    co_await interrupt_.pause(kRetryUs);
  }
  co_return std::nullopt;
}

// Returns true once the bucket responds, or false if stopped first. It uses a listing, which distinguishes a
// missing bucket from an empty one and needs the same permission as recovery.
Task<bool> SinkUnit::probe_bucket() {
  bool failed = false;
  co_await interrupt_.pause(random_delay_us(sink_.random, kStartJitterUs));
  const auto attempt = [&]() -> Attempt<bool> {
    if (interrupt_.stopping()) co_return false;
    probing_ = true;
    auto page = co_await sink_.store.list(sink_.unit.prefix + "/", "", 1);
    bool reachable = page.ok();
    // If LIST got no response or a 4xx status (wrong settings or permissions), the bucket counts as
    // unreachable. After any other error a GET decides, because the sink can work without LIST.
    if (!reachable && page.error->status != 0 && page.error->status / 100 != 4) {
      reachable = co_await sink_.store.responds(sink_.unit.prefix);
      if (reachable)
        sink_.log.warn("listing_skipped",
                       {{"prefix", sink_.unit.prefix}, {"error", format_error("list", *page.error)}});
    }
    probing_ = false;

    const std::int64_t at = sink_.executor.clock().wall_us();
    if (reachable) {
      sink_.board.set_bucket({.reachable = true, .error = "", .checked_at_us = at});
      if (failed) sink_.log.info("bucket_reachable", {{"bucket", sink_.unit.bucket}});
      co_return true;
    }

    failed = true;
    const std::string message = format_probe_error(sink_.unit, *page.error);
    sink_.board.set_bucket({.reachable = false, .error = message, .checked_at_us = at});
    if (const auto suppressed = sink_.limit.allow("bucket", sink_.executor.clock().mono_us(), kProbeLogUs))
      sink_.log.error("bucket_unreachable", {{"error", message}, {"suppressed", *suppressed}});
    co_return TryAgain{page.error->retry_after_us};
  };
  co_return co_await interrupt_.retry<bool>(sink_.random, attempt, kSecondUs);
}

// The first change after a quiet time wakes its queue at once. Further ones are gathered for an interval.
Task<void> SinkUnit::follow_changes(TakeChanges take) {
  const NodeSettings& node = sink_.node;
  while (!interrupt_.stopping()) {
    has_changes_->clear();
    const BrokerChanges changes = take();
    wake_queues(changes);

    sink_.quiet = {.safe_time = changes.through_us,
                   .complete_through = changes.through_us - node.safe_guard_us,
                   .seen_us = sink_.executor.clock().mono_us()};
    sink_.board.set_quiet_time(*sink_.quiet);

    if (changes.queues.empty() && changes.keys.empty()) {
      co_await has_changes_->wait_for(node.discovery_interval_us);
    } else {
      co_await interrupt_.pause(node.discovery_interval_us);
    }
  }
}

// A change for which there is no task is news for watch_queues().
void SinkUnit::wake_queues(const BrokerChanges& changes) {
  for (const std::string& queue : changes.queues) {
    if (const auto task = queues_.find(queue); task != queues_.end()) {
      task->second->wake();
    } else {
      interrupt_.add_news();
    }
  }

  for (const std::string& key : changes.keys) {
    if (const std::string* queue = keys_.queue_of(key)) {
      queues_.at(*queue)->note_request();
    } else if (key.starts_with(kTablePolicyPrefix)) {
      interrupt_.add_news();
    }
  }
}

Task<void> SinkUnit::watch_queues() {
  while (!interrupt_.stopping()) {
    interrupt_.take_news();
    auto names = co_await sink_.calls.list_queues();
    if (names) {
      for (const std::string& name : *names) add_queue(name);
      names = co_await queues_with_tombstones(sink_.calls, sink_.unit.sink);
    }
    if (names && sink_.unit.maintenance) {
      for (const std::string& name : *names) add_queue(name);
      names = co_await maintained_queues(sink_.calls, sink_.unit.sink, sink_.executor.clock().wall_us());
    }
    if (names && sink_.unit.maintenance) {
      for (const std::string& name : *names) add_queue(name);
      names = co_await latest::queues_with_unswept_tables(sink_.calls, sink_.unit.sink);
    }
    if (names) {
      for (const std::string& name : *names) add_queue(name);
    } else if (const auto suppressed =
                   sink_.limit.allow("list", sink_.executor.clock().mono_us(), kLogIntervalUs)) {
      sink_.log.warn("queue_list_failed",
                     {{"error", format_error("list queues", names.error())}, {"suppressed", *suppressed}});
    }

    const std::int64_t interval_us = queue_list_interval_us(sink_.node);
    co_await interrupt_.pause(interval_us);
    if (names) co_await interrupt_.await_news(list_age_us_max(sink_) - interval_us);
  }
}

// Reads all KV rows that count the sink's lost or skipped records. Returns nullopt if a call fails or the
// sink stops.
Task<std::optional<std::vector<machine::KvFound>>> SinkUnit::read_loss_counts(Loss kind) {
  machine::KvOp list = kv_list(loss_count_prefix(sink_.unit.sink, kind));
  std::vector<machine::KvFound> rows;
  while (!interrupt_.stopping()) {
    const auto response = co_await sink_.calls.kv_one(list);
    if (!response) break;
    rows.insert(rows.end(), response->rows.begin(), response->rows.end());
    if (response->rows.empty() || !response->truncated) co_return rows;
    list.after = rows.back().key;
  }
  co_return std::nullopt;
}

Task<void> SinkUnit::load_loss_counts() {
  const auto lost = co_await read_loss_counts(Loss::removed);
  if (!lost) co_return;
  for (const machine::KvFound& row : *lost) sink_.board.add_loss_count(row.key, row.value);

  const auto skipped = co_await read_loss_counts(Loss::skipped);
  if (!skipped) co_return;
  LossCounts counts;
  for (const machine::KvFound& row : *skipped) counts.add(row.key, row.value);
  sink_.board.set_skipped_counts(std::move(counts));
}

// Polls the KV rows in which any node has reported lost records, to show them in this node's status until an
// operator acknowledges them.
Task<void> SinkUnit::watch_losses() {
  machine::KvOp list = kv_list(unknown_loss_prefix(sink_.unit.sink));
  list.limit = kUnknownLossesShownMax;
  while (!interrupt_.stopping()) {
    const std::uint64_t written = sink_.unknown_losses_written;
    const auto response = co_await sink_.calls.kv_one(list);
    // Publish the fetched reports of lost records in the sink's status, unless this node has stored a new
    // report during the fetch. The list may lack that one, and would hide it.
    if (response && written == sink_.unknown_losses_written) {
      UnknownLosses losses;
      for (const machine::KvFound& row : response->rows)
        losses[row.key] = parse_unknown_loss(row.value).value_or(UnknownLoss());
      sink_.board.set_unknown_losses(std::move(losses));
    }
    co_await load_loss_counts();
    co_await interrupt_.pause(refresh_interval_us(sink_.node.lease_ttl_us));
  }
}

Task<void> SinkUnit::rebalance_loop() {
  while (!interrupt_.stopping()) {
    rebalance();
    co_await interrupt_.pause(refresh_interval_us(sink_.node.lease_ttl_us));
  }
}

void SinkUnit::rebalance() {
  std::vector<HeldQueue> held;
  for (const auto& [name, task] : queues_) {
    if (task->is_in_share()) held.push_back({.name = name, .buffered = task->buffered()});
  }
  const std::size_t share = sink_.share();
  const auto chosen = sink_.rebalancer.evaluate(sink_.executor.clock().mono_us(), share, held);
  if (chosen) {
    sink_.log.info("queue_hand_off_started", {{"queue", *chosen},
                                              {"held", held.size()},
                                              {"share", share},
                                              {"nodes", sink_.nodes},
                                              {"queues", sink_.queues}});
    queues_.at(*chosen)->hand_off();
  }
}

Task<void> SinkUnit::publish_assignment() {
  while (!interrupt_.stopping()) {
    std::uint64_t held = 0;
    for (const auto& [name, task] : queues_) held += task->held() ? 1 : 0;
    sink_.board.set_assignment({.nodes = sink_.nodes,
                                .queues = sink_.queues,
                                .share = sink_.share(),
                                .held = held,
                                .handing_off = sink_.rebalancer.current_hand_off()});
    co_await interrupt_.pause(kSecondUs);
  }
}

}  // namespace queen::sink
