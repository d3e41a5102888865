#include "broker/metrics/counters.h"

#include <mutex>

#include "base/table_hash.h"

namespace queen::broker {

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

std::size_t QueueCounterTable::Hash::operator()(const NameView& name) const {
  return table_hash(name.tenant, name.queue);
}

OpCountersPtr QueueCounterTable::of(std::string_view tenant, std::string_view queue) {
  const NameView name{tenant, queue};
  Shard& shard = shards_[Hash{}(name) % kShards];
  {
    const std::shared_lock lock(shard.mutex);
    const auto found = shard.counters.find(name);
    if (found != shard.counters.end()) return found->second;
  }
  const std::unique_lock lock(shard.mutex);
  const auto found = shard.counters.find(name);
  if (found != shard.counters.end()) return found->second;
  if (shard.counters.size() >= kQueuesMax / kShards) return nullptr;
  auto created = std::make_shared<OpCounters>();
  shard.counters.emplace(Name{std::string(tenant), std::string(queue)}, created);
  return created;
}

std::vector<QueueOpsRow> QueueCounterTable::take() {
  std::vector<QueueOpsRow> out;
  for (Shard& shard : shards_) {
    const std::unique_lock lock(shard.mutex);
    for (auto at = shard.counters.begin(); at != shard.counters.end();) {
      // No new reference can be taken under the lock, so erasing unreferenced counters loses nothing.
      const bool in_use = at->second.use_count() > 1;
      OpCounts ops = at->second->take();
      const bool active = !ops.empty();
      if (active) out.push_back({0, at->first.tenant, at->first.queue, ops, 0});
      at = active || in_use ? std::next(at) : shard.counters.erase(at);
    }
  }
  return out;
}

std::vector<QueueOpsRow> QueueCounterTable::read() const {
  std::vector<QueueOpsRow> out;
  for (const Shard& shard : shards_) {
    const std::shared_lock lock(shard.mutex);
    for (const auto& [name, counters] : shard.counters) {
      OpCounts ops = counters->read();
      if (!ops.empty()) out.push_back({0, name.tenant, name.queue, ops, 0});
    }
  }
  return out;
}

void QueueCounterTable::erase_tenant(std::string_view tenant) {
  for (Shard& shard : shards_) {
    const std::unique_lock lock(shard.mutex);
    std::erase_if(shard.counters, [&](const auto& one) { return one.first.tenant == tenant; });
  }
}

}  // namespace queen::broker
