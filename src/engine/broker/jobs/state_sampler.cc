#include "broker/jobs/state_sampler.h"

#include <algorithm>
#include <boost/describe/enum_to_string.hpp>
#include <map>
#include <optional>
#include <utility>

#include "query/state/partition_stats.h"
#include "query/state/state_reads.h"
#include "query/stats/limits.h"
#include "query/stats/queue_counter.h"
#include "query/store_scan.h"

namespace queen::broker {
namespace {

// The rows that a scan of timers or stream state reads at a time. It is fewer than in other scans, because
// these rows may be large.
constexpr std::size_t kLargeRowsPerStep = 64;

void add_queue_series(const store::SharedStore& store, const store::QueueKey& name,
                      const query::QueueCounts& counts, StateSample& sample) {
  const auto& [tenant, queue] = name;
  ++sample.queue_count;
  sample.partitions += counts.partitions;

  const store::QueueCounters stored = query::counters_of(store.read(), tenant, queue);
  sample.queues.add({tenant, queue, {}, counts.retained, stored.retained_bytes});
  if (stored.dead_letters > 0) sample.dead_letters.add({tenant, queue, {}, stored.dead_letters});
  if (stored.dropped > 0) sample.dropped.add({tenant, queue, {}, stored.dropped});
  if (stored.removed_dead_letters > 0)
    sample.removed_dead_letters.add({tenant, queue, {}, stored.removed_dead_letters});
  if (const auto pauses = query::StateReads(store).pauses(tenant, queue); pauses && !pauses->empty())
    sample.pauses.add({tenant, queue, {}, std::ssize(*pauses)});

  for (const auto& [group, backlog] : counts.groups) {
    const std::int64_t age_us = counts.counted_at - backlog.oldest_at.value_or(counts.counted_at);
    sample.groups.add({tenant, queue, group, backlog.messages, 0, std::max<std::int64_t>(0, age_us)});
  }
  for (const auto& [group, flow] : counts.flows)
    for (const auto& [limit, backlog] : flow.limited) {
      sample.limited.add(
          {tenant, queue, group, backlog.messages, 0, 0, boost::describe::enum_to_string(limit, "")});
      if (limit == query::Limit::hold)
        sample.holds.add({tenant, queue, group, static_cast<std::int64_t>(backlog.partitions)});
    }

  if (const auto size = query::bounded_size(store.read(), tenant, queue))
    sample.sizes.add({tenant, queue, {}, size->messages, size->max_size});
}

// Adds to `sample` the size of each queue and the lag of its consumer groups.
Task<void> sample_queues(const ReplicaContext& context, IdleCounts& idle, StateSample& sample,
                         TimeSlice& slice) {
  const query::Reader reader(context.store, context.logs);
  query::RowScan queues(context.store, store::kQueues, {}, 1);
  for (bool more = true; more;) {
    std::optional<store::QueueKey> name;
    more = queues.step([&name](store::QueueKey key) { name = std::move(key); });
    if (!name) break;

    auto counts = idle.find(*name);
    if (!counts) {
      query::QueueCounter counter(context.store, reader, context.clock, name->tenant, name->queue);
      for (counts = counter.step(); !counts; counts = counter.step())
        if (slice.spent()) co_await slice.rest();
      idle.keep(*name, *counts);
    }

    counts->counted_at = context.clock.wall_us();
    add_queue_series(context.store, *name, *counts, sample);
    if (slice.spent()) co_await slice.rest();
  }
}

// Adds to `sample` the number and the size of the rows in which each stream-processing query keeps its state.
Task<void> sample_streams(const ReplicaContext& context, StateSample& sample, TimeSlice& slice) {
  Series stream;
  const auto add_row = [&stream](const store::Stored<store::StreamsStateKey, store::StreamsStateRow>& row) {
    ++stream.count;
    stream.bytes += std::ssize(row.encoded_key) + std::ssize(row.value);
  };

  query::RowScan queries(context.store, store::kStreamsQueries, {}, 1);
  for (bool more = true; more;) {
    std::optional<Uuid> id;
    more = queries.step([&](const store::StreamsQueryKey& key, const store::StreamsQueryRow& row) {
      id = key.query_id;
      stream = {.tenant = key.tenant, .name = row.name};
    });
    if (!id) break;

    query::RowScan rows(context.store, store::kStreamsState, store::kStreamsState.prefix(*id),
                        kLargeRowsPerStep);
    for (bool more_rows = true; more_rows;) {
      more_rows = rows.step(add_row);
      if (slice.spent()) co_await slice.rest();
    }
    sample.streams.add(stream);
  }
}

Task<void> sample_timers(const ReplicaContext& context, StateSample& sample, TimeSlice& slice) {
  Series queue;
  const auto add_pending = [&](const store::TimerKey& name) {
    if (name.tenant != queue.tenant || name.queue != queue.name) {
      if (queue.count > 0) sample.timers.add(queue);
      queue = {.tenant = name.tenant, .name = name.queue};
    }
    ++queue.count;
  };
  query::RowScan pending(context.store, store::kTimers, {}, kLargeRowsPerStep);
  while (pending.step(add_pending))
    if (slice.spent()) co_await slice.rest();
  if (queue.count > 0) sample.timers.add(queue);

  const std::int64_t now_us = query::log_time_us(context.store.read(), context.clock);
  // The number of due timers of each queue that is near its size limit, by tenant and queue. Such timers wait
  // for room in the queue, and do not count as late. The value is empty for other queues.
  std::map<std::pair<std::string, std::string>, std::optional<std::int64_t>> waiting;
  const auto add_due = [&](const store::View& view, const store::TimerDueKey& timer) {
    const std::int64_t late_us = now_us - timer.due;
    if (late_us < 0) return false;
    const auto [at, fresh] = waiting.try_emplace({timer.tenant, timer.queue});
    if (const auto size = fresh ? query::bounded_size(view, timer.tenant, timer.queue) : std::nullopt;
        size && size->nearly_full())
      at->second = 0;
    if (at->second) {
      ++*at->second;
      return true;
    }
    ++sample.timers_due;
    sample.timers_late_us = std::max(sample.timers_late_us, late_us);
    return true;
  };

  query::RowScan due(context.store, store::kTimersDue, {});
  while (due.step(add_due))
    if (slice.spent()) co_await slice.rest();
  for (const auto& [name, count] : waiting)
    if (count) sample.waiting_timers.add({name.first, name.second, {}, *count});
}

}  // namespace

// An entry that only writes KV keys leaves the cached queue counts valid, because no count depends on such a
// key. This matters because the sink and the proxy write keys on an idle replica too.
void IdleCounts::before_apply(const machine::Entry& entry) {
  changing_ = !std::ranges::all_of(entry.effects, [](const machine::Effect& effect) {
    return std::holds_alternative<machine::KvPut>(effect) ||
           std::holds_alternative<machine::KvDelete>(effect);
  });
}

std::optional<query::QueueCounts> IdleCounts::find(const store::QueueKey& name) {
  if (stale_.exchange(false)) counts_.clear();
  const auto found = counts_.find({name.tenant, name.queue});
  return found != counts_.end() ? std::optional(found->second) : std::nullopt;
}

// Caches a queue's message counts, unless the queue is so small that counting again is cheap. A queue whose
// consumer groups have delivery limits is not cached either: its counts change as time passes, without any
// log entry that would empty the cache.
void IdleCounts::keep(const store::QueueKey& name, const query::QueueCounts& counts) {
  constexpr std::int64_t kSmallPartitionsMax = 256;
  if (counts.flows.empty() && counts.partitions > kSmallPartitionsMax)
    counts_[{name.tenant, name.queue}] = counts;
}

Task<void> sample_state(const ReplicaContext& context, IdleCounts& idle, StateSample& sample,
                        TimeSlice& slice) {
  co_await sample_queues(context, idle, sample, slice);
  co_await sample_streams(context, sample, slice);
  co_await sample_timers(context, sample, slice);
}

Task<void> TimeSlice::rest() {
  co_await job_.rest(0);
  began_us_ = job_.clock().mono_us();
}

std::shared_ptr<const StateSample> StateSampler::latest() const {
  const MutexLock lock(mutex_);
  return latest_;
}

void StateSampler::publish(std::shared_ptr<const StateSample> sample) {
  const MutexLock lock(mutex_);
  latest_.swap(sample);
}

Task<void> StateSampler::run(Job& job) {
  Clock& clock = job.clock();
  publish(nullptr);
  while (true) {
    co_await job.rest(interval_us_);
    auto sample = std::make_shared<StateSample>(series_max_);
    sample->started_mono_us = clock.mono_us();
    TimeSlice slice(job);
    co_await pass_(*sample, slice);
    sample->ended_wall_us = clock.wall_us();
    publish(std::move(sample));
  }
}

}  // namespace queen::broker
