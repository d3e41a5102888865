#include "broker/metrics/replica_metrics.h"

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <map>

#include "query/store_scan.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kLoopUs = 100'000;

bool within(std::int64_t us, std::int64_t from_us, std::int64_t to_us) {
  return minute_of(us) >= from_us && minute_of(us) <= to_us;
}

// Returns the processor use in hundredths of a percent of one core.
std::uint64_t cpu_share(std::int64_t used_us, std::int64_t passed_us) {
  if (passed_us <= 0 || used_us <= 0) return 0;
  return static_cast<std::uint64_t>(used_us * 10'000 / passed_us);
}

}  // namespace

ReplicaMetrics::ReplicaMetrics(Parts parts, const std::string& data_directory, MetricsSettings settings,
                               const Logger& log)
    : parts_(std::move(parts)),
      settings_(settings),
      started_mono_us_(parts_.clock.mono_us()),
      files_(parts_.disk, data_directory + "/metrics",
             {settings.node_hours, settings.queue_hours, settings.queue_rows_max}, log),
      period_from_us_(parts_.clock.wall_us()),
      used_(process()),
      used_mono_us_(started_mono_us_) {}

Task<void> ReplicaMetrics::write_history(Job& job) {
  {
    const MutexLock lock(flush_mutex_);
    files_.open();
    written_until_us_ = std::max(written_until_us_, files_.newest_us());
    files_.prune(parts_.clock.wall_us());
  }

  for (std::int64_t flush_at_us = parts_.clock.mono_us() + next_flush_in_us();;) {
    queues_.expect(parts_.store.read()->rows(store::Keyspace::queues));
    co_await job.rest(std::min(settings_.sample_us(), flush_at_us - parts_.clock.mono_us()));
    sample_gauges();
    if (parts_.clock.mono_us() < flush_at_us) continue;

    if (!flush()) job.fail("the history could not be written; the log says why");
    // If this flush ran slightly before the end of its period, skip that boundary, so that no tiny extra
    // period is written.
    const std::int64_t in_us = next_flush_in_us();
    flush_at_us = parts_.clock.mono_us() + in_us + (in_us < settings_.flush_us / 10 ? settings_.flush_us : 0);
  }
}

void ReplicaMetrics::finish() {
  if (settings_.flush_us == 0) return;
  {
    const MutexLock lock(flush_mutex_);
    if (finished_) return;
    finished_ = true;
  }
  sample_gauges();
  flush();
}

CounterHandle ReplicaMetrics::of(std::string_view tenant, std::string_view queue) {
  return {&node_, queues_.of(tenant, queue)};
}

void ReplicaMetrics::erase_tenant(std::string tenant) {
  parts_.files.post([this, tenant = std::move(tenant)] {
    const MutexLock lock(flush_mutex_);
    queues_.erase_tenant(tenant);
    files_.erase_tenant(tenant);
    const MutexLock last(last_mutex_);
    std::erase_if(last_rows_, [&](const QueueOpsRow& row) { return row.tenant == tenant; });
  });
}

ReplicaGauges ReplicaMetrics::gauges() const {
  ReplicaGauges out = parts_.gauges();
  if (const auto sample = state()) out.sample_age_us = parts_.clock.mono_us() - sample->started_mono_us;
  return out;
}

ProcessUsage ReplicaMetrics::process() const {
  return settings_.process != nullptr ? settings_.process->use() : ProcessUsage{};
}

OpCounts ReplicaMetrics::totals() const {
  const MutexLock lock(last_mutex_);
  OpCounts out = node_before_;
  out += node_.read();
  return out;
}

LagSum ReplicaMetrics::loop_lag() const {
  const MutexLock lock(last_mutex_);
  LagSum out = loop_before_;
  out += loop_.read().lag;
  return out;
}

Task<void> ReplicaMetrics::measure_lag(Job& job) {
  while (true) {
    const std::int64_t due_us = parts_.clock.mono_us() + kLoopUs;
    co_await job.rest(kLoopUs);
    const auto late = static_cast<std::uint64_t>(std::max<std::int64_t>(0, parts_.clock.mono_us() - due_us));
    loop_.add(LagSum{1, late, late});
  }
}

// Returns the time until the metrics are next written to disk, which is at a multiple of the flush period on
// the wall clock.
std::int64_t ReplicaMetrics::next_flush_in_us() const {
  const std::int64_t passed = parts_.clock.wall_us() % settings_.flush_us;
  return settings_.flush_us - std::max<std::int64_t>(passed, 0);
}

void ReplicaMetrics::sample_gauges() {
  const ReplicaGauges now = parts_.gauges();
  const ProcessUsage use = process();
  const std::int64_t mono = parts_.clock.mono_us();
  const MutexLock lock(last_mutex_);
  const std::int64_t passed = mono - used_mono_us_;
  samples_.add_sample({cpu_share(use.cpu_user_us - used_.cpu_user_us, passed),
                       cpu_share(use.cpu_system_us - used_.cpu_system_us, passed), use.rss_bytes,
                       use.virtual_bytes, now.waiting_pops, now.inflight,
                       now.committed - std::min(now.applied, now.committed), now.log_bytes, now.log_files,
                       now.map_used_pct});
  used_ = use;
  used_mono_us_ = mono;
}

std::optional<std::int64_t> ReplicaMetrics::created_at(std::string_view tenant,
                                                       std::string_view queue) const {
  const auto row = store::kQueues.get(parts_.store.read(), {tenant, queue});
  return row ? std::optional(row->created_at) : std::nullopt;
}

std::vector<GroupLagRow> ReplicaMetrics::sampled_lag() const {
  std::vector<GroupLagRow> out;
  const auto sample = state();
  if (!sample) return out;
  for (const Series& one : sample->groups.largest()) {
    const LagPoint lag{sample->ended_wall_us, static_cast<std::uint64_t>(one.count),
                       static_cast<std::uint64_t>(one.age_us)};
    if (created_at(one.tenant, one.name)) out.push_back({one.tenant, one.name, one.group, lag});
  }
  return out;
}

std::vector<QueueOpsRow> ReplicaMetrics::with_parked(std::vector<QueueOpsRow> rows) const {
  auto all_parked = parts_.parked();
  // Reserve first, because `known` points into `rows`, which must therefore not be reallocated.
  rows.reserve(rows.size() + all_parked.size());
  std::map<std::pair<std::string_view, std::string_view>, std::uint64_t*> known;
  if (!all_parked.empty())
    for (QueueOpsRow& row : rows) known[{row.tenant, row.queue}] = &row.parked;
  for (ParkedPops& parked : all_parked) {
    const auto found = known.find({parked.tenant, parked.queue});
    if (found != known.end())
      *found->second = parked.count;
    else
      rows.push_back({0, std::move(parked.tenant), std::move(parked.queue), {}, parked.count});
  }

  // Date each row of metrics no earlier than the minute in which its queue was created. A flush period can
  // begin before that minute, and readers would then attribute the row to a deleted queue of the same name.
  const std::int64_t now = parts_.clock.wall_us();
  for (QueueOpsRow& row : rows)
    row.from_us =
        std::max(period_from_us_, minute_of(std::min(created_at(row.tenant, row.queue).value_or(0), now)));
  return rows;
}

// Writes the current period's metrics to the history files, and begins the next period. Returns whether the
// node-wide row was written.
bool ReplicaMetrics::flush() {
  const MutexLock lock(flush_mutex_);
  const std::int64_t now = parts_.clock.wall_us();
  NodeRow node{period_from_us_, now, {}, {}, {}};
  auto queues = with_parked(queues_.take());
  // Drop the rows of queues that do not exist.
  std::erase_if(queues, [&](const QueueOpsRow& row) { return !created_at(row.tenant, row.queue); });
  {
    const MutexLock last(last_mutex_);
    node.ops = node_.take();
    node.loop = loop_.take().lag;
    node.gauges = std::exchange(samples_, {});
    node_before_ += node.ops;
    loop_before_ += node.loop;
    last_rows_ = queues;
  }

  Bytes records;
  append_history_row(records, node);
  if (files_.append(HistoryFiles::Kind::node, node.from_us, records, 1)) written_until_us_ = now;

  if (!parts_.storage_full()) {
    records.clear();
    for (const QueueOpsRow& row : queues) append_history_row(records, row);
    files_.append(HistoryFiles::Kind::queue, node.from_us, records, queues.size());
    records.clear();
    const auto groups = sampled_lag();
    for (const GroupLagRow& row : groups) append_history_row(records, row);
    if (!groups.empty())
      files_.append(HistoryFiles::Kind::group, groups[0].lag.at_us, records, groups.size());
  }
  files_.prune(now);

  // The timer that triggers a flush is slightly early or late. If `now` is within a tenth of a period of a
  // period boundary, begin the next period of metrics exactly at that boundary.
  const std::int64_t near = (now + settings_.flush_us / 10) / settings_.flush_us * settings_.flush_us;
  period_from_us_ = std::abs(now - near) < settings_.flush_us / 10 ? near : now;
  return written_until_us_ == now;
}

NodeRow ReplicaMetrics::running_row() const {
  const MutexLock last(last_mutex_);
  return {period_from_us_, parts_.clock.wall_us(), node_.read(), loop_.read().lag, samples_};
}

std::vector<QueueOpsRow> ReplicaMetrics::last_rows() const {
  const MutexLock lock(last_mutex_);
  return last_rows_;
}

std::optional<std::int64_t> ReplicaMetrics::written_until_us() const {
  const SharedLock lock(flush_mutex_);
  if (written_until_us_ == 0) return std::nullopt;
  return written_until_us_;
}

std::vector<NodeRow> ReplicaMetrics::node_rows(std::int64_t from_us, std::int64_t to_us) const {
  std::vector<NodeRow> out;
  const SharedLock lock(flush_mutex_);
  const auto add = [&](const NodeRow& row) {
    if (within(row.from_us, from_us, to_us)) out.push_back(row);
  };
  files_.read(HistoryFiles::Kind::node, from_us, to_us, {add, nullptr});
  add(running_row());
  return out;
}

std::vector<QueueOpsRow> ReplicaMetrics::queue_rows(const std::string& tenant, std::int64_t from_us,
                                                    std::int64_t to_us) const {
  std::vector<QueueOpsRow> out;
  const SharedLock lock(flush_mutex_);
  const auto add = [&](QueueOpsRow row) {
    if (row.tenant == tenant && within(row.from_us, from_us, to_us)) out.push_back(std::move(row));
  };
  files_.read(HistoryFiles::Kind::queue, from_us, to_us, {nullptr, add});
  for (QueueOpsRow& row : with_parked(queues_.read())) add(std::move(row));
  return out;
}

std::vector<LagPoint> ReplicaMetrics::lag_history(const LagQuery& query) const {
  std::vector<LagPoint> out;
  // Ignore lag samples from before the queue was created, because they belong to a deleted queue of the same
  // name.
  const std::int64_t from_us =
      std::max(query.from_us, created_at(query.tenant, query.queue).value_or(INT64_MAX));
  const auto add = [&](const GroupLagRow& row) {
    if (row.group != query.group || row.queue != query.queue || row.tenant != query.tenant) return;
    if (row.lag.at_us >= from_us && row.lag.at_us <= query.to_us) out.push_back(row.lag);
  };
  const SharedLock lock(flush_mutex_);
  files_.read(HistoryFiles::Kind::group, from_us, query.to_us, {nullptr, nullptr, add});
  std::ranges::for_each(sampled_lag(), add);
  return out;
}

void OpCounters::add(const LagSum& lag) {
  if (lag.count == 0) return;
  lag_count_.fetch_add(lag.count, std::memory_order_relaxed);
  lag_sum_.fetch_add(lag.sum_us, std::memory_order_relaxed);
  std::uint64_t seen = lag_max_.load(std::memory_order_relaxed);
  while (seen < lag.max_us && !lag_max_.compare_exchange_weak(seen, lag.max_us, std::memory_order_relaxed)) {
  }
}

OpCounts OpCounters::read() const {
  OpCounts out;
  for (std::size_t i = 0; i < kOps; ++i) out.counts[i] = counts_[i].load(std::memory_order_relaxed);
  out.lag = {lag_count_.load(std::memory_order_relaxed), lag_sum_.load(std::memory_order_relaxed),
             lag_max_.load(std::memory_order_relaxed)};
  return out;
}

OpCounts OpCounters::take() {
  OpCounts out;
  for (std::size_t i = 0; i < kOps; ++i) out.counts[i] = counts_[i].exchange(0, std::memory_order_relaxed);
  out.lag = {lag_count_.exchange(0, std::memory_order_relaxed),
             lag_sum_.exchange(0, std::memory_order_relaxed),
             lag_max_.exchange(0, std::memory_order_relaxed)};
  return out;
}

OpCountersPtr QueueCounterTable::of(std::string_view tenant, std::string_view queue) {
  const NameView name{tenant, queue};
  Shard& shard = shards_[Hash{}(name) % kShards];
  {
    const SharedLock lock(shard.mutex);
    const auto found = shard.counters.find(name);
    if (found != shard.counters.end()) return found->second;
  }

  const MutexLock lock(shard.mutex);
  const auto found = shard.counters.find(name);
  if (found != shard.counters.end()) return found->second;
  if (shard.counters.size() >= capacity_ / kShards) return nullptr;
  auto created = std::make_shared<OpCounters>();
  shard.counters.emplace(Name{std::string(tenant), std::string(queue)}, created);
  return created;
}

std::vector<QueueOpsRow> QueueCounterTable::take() {
  std::vector<QueueOpsRow> out;
  for (Shard& shard : shards_) {
    const MutexLock lock(shard.mutex);
    for (auto at = shard.counters.begin(); at != shard.counters.end();) {
      // Counters that a request still refers to must stay in the table. No new reference can be taken while
      // the lock is held, so the others can be erased without losing counts.
      const bool in_use = at->second.use_count() > 1;
      // use_count() is a relaxed load. Without this fence, take() could miss counts that another thread added
      // just before it dropped its reference.
      std::atomic_thread_fence(std::memory_order_acquire);
      OpCounts ops = at->second->take();
      const bool active = !ops.empty();
      const auto& [tenant, queue] = at->first;
      if (active) out.push_back({0, tenant, queue, ops, 0});
      at = active || in_use ? std::next(at) : shard.counters.erase(at);
    }
  }
  return out;
}

std::vector<QueueOpsRow> QueueCounterTable::read() const {
  std::vector<QueueOpsRow> out;
  for (const Shard& shard : shards_) {
    const SharedLock lock(shard.mutex);
    for (const auto& [name, counters] : shard.counters) {
      OpCounts ops = counters->read();
      if (!ops.empty()) out.push_back({0, name.first, name.second, ops, 0});
    }
  }
  return out;
}

void QueueCounterTable::erase_tenant(std::string_view tenant) {
  for (Shard& shard : shards_) {
    const MutexLock lock(shard.mutex);
    std::erase_if(shard.counters, [&](const auto& one) { return one.first.first == tenant; });
  }
}

}  // namespace queen::broker
