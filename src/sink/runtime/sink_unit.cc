#include "sink/runtime/sink_unit.h"

#include <fmt/format.h>

#include <algorithm>
#include <exception>

#include "sink/commit/tombstones.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kProbeLogUs = 30 * kSecondUs;
constexpr std::int64_t kListEveryAtLeastUs = kSecondUs;
constexpr int kListEveryIntervals = 10;

}  // namespace

std::string probe_sentence(const UnitSettings& unit, const s3::S3Error& error) {
  return fmt::format(
      "the bucket {} at {} does not answer: {}. The sink needs s3:PutObject, s3:GetObject and "
      "s3:ListBucket on {}/*; QUEEN_S3_PATH_STYLE=true is the usual cure for a gateway",
      unit.bucket, unit.endpoint, error.sentence, unit.prefix);
}

SinkUnit::SinkUnit(SinkWorld& world)
    : world_(world),
      interrupt_(world.executor),
      presence_(world.calls,
                {.sink = world.unit.sink,
                 .instance = world.node.instance,
                 .incarnation = make_incarnation(world.random)},
                world.node.lease_ttl_us, world.random, world.log),
      tasks_(world.executor) {
  presence_.on_counted([this](std::size_t nodes) { world_.nodes = nodes; });
}

Task<void> SinkUnit::run() {
  co_await register_sink();
  const bool reachable = co_await probe_bucket();
  if (!reachable) co_return;
  TaskGroup beside(world_.executor);
  for (const std::string& queue : world_.unit.queues) add_queue(queue);
  beside.start(watched(presence_.run(interrupt_)));
  beside.start(watched(place()));
  beside.start(watched(publish_placement()));
  if (world_.unit.all_queues) beside.start(watched(watch_queues()));
  co_await beside.all_ended();
  co_await tasks_.all_ended();
  co_await watched(presence_.leave());
  world_.log.info("sink_stopped", {{"sink", world_.unit.sink}});
}

// A part that dies takes the sink with it, in order: its queues drain and their leases are released.
Task<void> SinkUnit::watched(Task<void> part) {
  try {
    co_await std::move(part);
  } catch (const std::exception& thrown) {
    if (failure_.empty()) failure_ = thrown.what();
    stop();
  }
}

void SinkUnit::stop() {
  interrupt_.stop();
  // The client would go on asking for a while; nothing else is on its way yet.
  if (probing_) world_.store.store().cancel();
  for (auto& [name, task] : queues_) task->stop();
}

QueueTask* SinkUnit::task(const std::string& queue) {
  const auto found = queues_.find(queue);
  return found == queues_.end() ? nullptr : found->second.get();
}

void SinkUnit::add_queue(const std::string& queue) {
  if (queues_.contains(queue) || interrupt_.stopping()) return;
  auto& task = queues_[queue];
  task = std::make_unique<QueueTask>(world_, queue);
  ++world_.queues;  // until it is found not to exist
  tasks_.start(watched(task->run()));
}

// Runs before the probe, so that it covers queues created or deleted while the bucket is unreachable.
Task<void> SinkUnit::register_sink() {
  constexpr std::size_t kRowsPerBatch = 64;
  const UnitSettings& unit = world_.unit;
  std::vector<std::string> keys;
  std::vector<machine::KvOp> batch;
  if (unit.start == StartFrom::new_queues) keys.push_back(first_start_key(unit.sink));
  if (unit.all_queues) keys.push_back(mirror_all_key(unit.sink));
  for (const std::string& queue : unit.queues) keys.push_back(mirror_key(unit.sink, queue));
  for (const std::string& key : keys) {
    if (batch.size() == kRowsPerBatch) {
      co_await write_until_done(batch);
      batch.clear();
    }
    batch.push_back(kv_put(key, encode_start(world_.executor.clock().wall_us()), std::nullopt));
    batch.back().kind = machine::KvKind::put_if_absent;
  }
  if (!unit.all_queues) batch.push_back(kv_delete(mirror_all_key(unit.sink), std::nullopt));
  co_await write_until_done(std::move(batch));
}

Task<void> SinkUnit::write_until_done(std::vector<machine::KvOp> batch) {
  constexpr std::int64_t kRetryUs = 250'000;  // short, because no queue starts before this
  while (!interrupt_.stopping()) {
    const auto written = co_await world_.calls.kv(batch);
    if (written) co_return;
    if (const auto suppressed =
            world_.limit.pass("register", world_.executor.clock().mono_us(), kRepeatLogUs))
      world_.log.warn("kv_failed",
                      {{"error", sentence("kv register", written.error())}, {"suppressed", *suppressed}});
    co_await interrupt_.pause(written.error().retry_after_us.value_or(kRetryUs));
  }
}

// True once the bucket answered; false when a stop came first. A listing tells a missing bucket from an empty
// one and needs the permission that restoring needs.
Task<bool> SinkUnit::probe_bucket() {
  Backoff backoff;
  bool failed = false;
  co_await interrupt_.pause(spread_us(world_.random, kStartSpreadUs));
  while (!interrupt_.stopping()) {
    probing_ = true;
    auto page = co_await world_.store.list(world_.unit.prefix + "/", "", 1);
    probing_ = false;
    const std::int64_t at = world_.executor.clock().wall_us();
    if (page.ok()) {
      world_.board.set_bucket({.reachable = true, .error = "", .checked_at_us = at});
      if (failed) world_.log.info("bucket_answers_again", {{"bucket", world_.unit.bucket}});
      co_return true;
    }
    failed = true;
    const std::string message = probe_sentence(world_.unit, *page.error);
    world_.board.set_bucket({.reachable = false, .error = message, .checked_at_us = at});
    if (const auto suppressed = world_.limit.pass("bucket", world_.executor.clock().mono_us(), kProbeLogUs))
      world_.log.error("bucket_does_not_answer", {{"error", message}, {"suppressed", *suppressed}});
    const std::int64_t wait = backoff.next_us(world_.random, page.error->retry_after_us);
    co_await interrupt_.pause(std::max(kSecondUs, wait));
  }
  co_return false;
}

Task<void> SinkUnit::watch_queues() {
  const std::int64_t every =
      std::max(kListEveryAtLeastUs, world_.node.discovery_interval_us * kListEveryIntervals);
  while (!interrupt_.stopping()) {
    auto names = co_await world_.calls.list_queues();
    if (names) {
      for (const std::string& name : *names) add_queue(name);
      names = co_await queues_with_tombstones(world_.calls, world_.unit.sink);
    }
    if (names) {
      for (const std::string& name : *names) add_queue(name);
    } else if (const auto suppressed =
                   world_.limit.pass("list", world_.executor.clock().mono_us(), kRepeatLogUs)) {
      world_.log.warn("queues_not_listed",
                      {{"error", sentence("list queues", names.error())}, {"suppressed", *suppressed}});
    }
    co_await interrupt_.pause(every);
  }
}

Task<void> SinkUnit::place() {
  while (!interrupt_.stopping()) {
    decide_placement();
    co_await interrupt_.pause(refresh_interval_us(world_.node.lease_ttl_us));
  }
}

void SinkUnit::decide_placement() {
  std::vector<HeldQueue> held;
  for (const auto& [name, task] : queues_) {
    if (task->held()) held.push_back({.name = name, .buffered = task->buffered()});
  }
  const std::size_t share = world_.share();
  const auto chosen = world_.give_back.round(world_.executor.clock().mono_us(), share, held);
  if (chosen) {
    world_.log.info("giving_a_queue_back", {{"queue", *chosen},
                                            {"held", held.size()},
                                            {"share", share},
                                            {"nodes", world_.nodes},
                                            {"queues", world_.queues}});
    queues_.at(*chosen)->hand_off();
  }
}

Task<void> SinkUnit::publish_placement() {
  while (!interrupt_.stopping()) {
    std::uint64_t held = 0;
    for (const auto& [name, task] : queues_) held += task->held() ? 1 : 0;
    world_.board.set_placement({.nodes = world_.nodes,
                                .queues = world_.queues,
                                .share = world_.share(),
                                .held = held,
                                .giving_back = world_.give_back.giving()});
    co_await interrupt_.pause(kSecondUs);
  }
}

}  // namespace queen::sink
