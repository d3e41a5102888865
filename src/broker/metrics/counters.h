// Request counters: one set for the node, and one for each active queue.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "broker/metrics/metrics.h"

namespace queen::broker {

// Thread-safe. A read is not an atomic snapshot across counters.
class OpCounters {
 public:
  void add(Op op, std::uint64_t n) {
    if (n != 0) counts_[static_cast<std::size_t>(op)].fetch_add(n, std::memory_order_relaxed);
  }
  void add(const LagSum& lag);
  OpCounts read() const;
  // Returns the counts and resets them.
  OpCounts take();

 private:
  std::array<std::atomic<std::uint64_t>, kOps> counts_{};
  std::atomic<std::uint64_t> lag_count_{0}, lag_sum_{0}, lag_max_{0};
};
using OpCountersPtr = std::shared_ptr<OpCounters>;  // shared by the table and requests in flight

// Thread-safe. Looking up a known queue takes only a shared lock.
class QueueCounterTable {
 public:
  static constexpr std::size_t kQueuesMax = 100'000;  // further queues count only in the node totals

  // Returns the queue's counters, creating them if needed, or null if the table is full.
  OpCountersPtr of(std::string_view tenant, std::string_view queue);
  // Returns and resets all non-zero counts. Removes idle queues from the table.
  std::vector<QueueOpsRow> take();
  std::vector<QueueOpsRow> read() const;
  void erase_tenant(std::string_view tenant);

 private:
  struct Name {
    std::string tenant, queue;
  };
  struct NameView {
    std::string_view tenant, queue;
  };
  struct Hash {
    using is_transparent = void;
    std::size_t operator()(const NameView& name) const;
    std::size_t operator()(const Name& name) const { return (*this)(NameView{name.tenant, name.queue}); }
  };
  struct Equal {
    using is_transparent = void;
    template <class A, class B>
    bool operator()(const A& a, const B& b) const {
      return a.queue == b.queue && a.tenant == b.tenant;
    }
  };
  struct Shard {
    mutable std::shared_mutex mutex;  // guards the map; the counters are atomic
    std::unordered_map<Name, OpCountersPtr, Hash, Equal> counters;
  };
  static constexpr std::size_t kShards = 16;
  std::array<Shard, kShards> shards_;
};

// Updates the node's and a queue's counters together. `queue` may be null.
struct CounterHandle {
  OpCounters* node = nullptr;
  OpCountersPtr queue;
  void add(Op op, std::uint64_t n) const {
    node->add(op, n);
    if (queue) queue->add(op, n);
  }
  void add(const LagSum& lag) const {
    node->add(lag);
    if (queue) queue->add(lag);
  }
};

}  // namespace queen::broker
