// Implements Metrics: owns the counters, samples the gauges, and writes history rows once per period.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/async/job.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mutex.h"
#include "base/table_hash.h"
#include "broker/metrics.h"
#include "broker/metrics/history_files.h"
#include "broker/metrics/state_sample.h"
#include "disk/disk.h"
#include "store/store.h"

namespace queen::broker {

// Request counters: one set for the replica, and one for each active queue.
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
// Counters are owned jointly by the QueueCounterTable and by the requests in flight that update them.
using OpCountersPtr = std::shared_ptr<OpCounters>;

// The request counters of each active queue. Thread-safe. Looking up a known queue takes only a shared lock.
class QueueCounterTable {
 public:
  // The table holds the counters of at most kQueuesMax queues; requests to further queues count only in the
  // replica's totals. Rejected requests can name any number of queues that do not exist, and no tenant is
  // charged for the memory of their counters, so the table has room for only kSpareQueues of those.
  static constexpr std::size_t kQueuesMax = 100'000, kSpareQueues = 8192;

  // Sets the capacity of the counter table from the number of queues that exist. That number is doubled,
  // because the table's shards fill unevenly.
  void expect(std::size_t queues) { capacity_ = std::min(2 * queues + kSpareQueues, kQueuesMax); }
  // Returns the queue's counters, creating them if needed, or null if the table is full.
  OpCountersPtr of(std::string_view tenant, std::string_view queue);
  // Returns and resets all non-zero counts. Removes idle queues from the table.
  std::vector<QueueOpsRow> take();
  std::vector<QueueOpsRow> read() const;
  void erase_tenant(std::string_view tenant);

 private:
  using Name = std::pair<std::string, std::string>;  // tenant and queue
  using NameView = std::pair<std::string_view, std::string_view>;
  struct Hash {
    using is_transparent = void;
    std::size_t operator()(const NameView& name) const { return table_hash(name.first, name.second); }
  };
  struct Equal {
    using is_transparent = void;
    bool operator()(const NameView& a, const NameView& b) const { return a == b; }
  };
  struct Shard {
    mutable SharedMutex mutex;  // guards only the map, because the counters themselves are atomic
    std::unordered_map<Name, OpCountersPtr, Hash, Equal> counters GUARDED_BY(mutex);
  };
  static constexpr std::size_t kShards = 16;
  std::array<Shard, kShards> shards_;
  std::atomic<std::size_t> capacity_ = kSpareQueues;
};

// Updates the replica's and a queue's counters together. `queue` may be null.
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

// The counters and the metrics history of one replica. Thread-safe. Queries of the history hold flush_mutex_
// shared, and writing the history holds it exclusively, both across file I/O. No other lock is taken under
// last_mutex_.
class ReplicaMetrics final : public Metrics {
 public:
  struct Parts {
    const store::SharedStore& store;
    disk::Disk& disk;
    Clock& clock;
    Executor& files;  // the executor on which write_history() runs
    std::function<ReplicaGauges()> gauges;
    std::function<std::vector<ParkedPops>()> parked;
    // While this returns true, the metrics history of queues and consumer groups is not written.
    std::function<bool()> storage_full;
    std::function<std::shared_ptr<const StateSample>()> state;
  };
  ReplicaMetrics(Parts parts, const std::string& data_directory, MetricsSettings settings, const Logger& log);

  // Two background jobs. write_history() samples the gauges and periodically writes the metrics to the
  // history files. measure_lag() records how late the timers of its executor fire.
  Task<void> write_history(Job& job);
  Task<void> measure_lag(Job& job);
  // Writes the metrics of the last, unfinished period to the history files. Call it after write_history() and
  // measure_lag() have stopped. Idempotent.
  void finish();

  CounterHandle of(std::string_view tenant, std::string_view queue);
  OpCounters& node() { return node_; }
  // Drops the counters and the history of the tenant's queues, in the background.
  void erase_tenant(std::string tenant);

  OpCounts totals() const override;
  std::int64_t uptime_us() const override { return parts_.clock.mono_us() - started_mono_us_; }
  LagSum loop_lag() const override;
  ReplicaGauges gauges() const override;
  ProcessUsage process() const override;
  std::vector<ParkedPops> parked() const override { return parts_.parked(); }
  std::vector<QueueOpsRow> last_rows() const override;
  std::optional<std::int64_t> written_until_us() const override;
  std::vector<NodeRow> node_rows(std::int64_t from_us, std::int64_t to_us) const override;
  std::vector<QueueOpsRow> queue_rows(const std::string& tenant, std::int64_t from_us,
                                      std::int64_t to_us) const override;
  std::vector<LagPoint> lag_history(const LagQuery& query) const override;
  std::shared_ptr<const StateSample> state() const override { return parts_.state(); }

 private:
  void sample_gauges();
  bool flush();
  std::int64_t next_flush_in_us() const;
  NodeRow running_row() const REQUIRES_SHARED(flush_mutex_);
  std::vector<QueueOpsRow> with_parked(std::vector<QueueOpsRow> rows) const REQUIRES_SHARED(flush_mutex_);
  std::vector<GroupLagRow> sampled_lag() const;
  // Returns the time at which the queue was created, or nullopt if there is no such queue.
  std::optional<std::int64_t> created_at(std::string_view tenant, std::string_view queue) const;

  const Parts parts_;
  const MetricsSettings settings_;
  const std::int64_t started_mono_us_;
  // The replica's request counters and the lateness of its timers, both since the history was last written.
  // `loop_` uses only the lag fields.
  OpCounters node_, loop_;
  QueueCounterTable queues_;

  mutable SharedMutex flush_mutex_;
  HistoryFiles files_ GUARDED_BY(flush_mutex_);
  std::int64_t period_from_us_ GUARDED_BY(flush_mutex_) = 0;
  // The time up to which the history files have node-wide metrics; 0 if they have none.
  std::int64_t written_until_us_ GUARDED_BY(flush_mutex_) = 0;
  bool finished_ GUARDED_BY(flush_mutex_) = false;

  mutable Mutex last_mutex_;
  // The gauge samples taken since the history was last written.
  GaugeSamples samples_ GUARDED_BY(last_mutex_);
  // The replica's request counts from startup until the history was last written.
  OpCounts node_before_ GUARDED_BY(last_mutex_);
  LagSum loop_before_ GUARDED_BY(last_mutex_);
  // The CPU time and memory of the process when the gauges were last sampled.
  ProcessUsage used_ GUARDED_BY(last_mutex_);
  std::int64_t used_mono_us_ GUARDED_BY(last_mutex_) = 0;
  std::vector<QueueOpsRow> last_rows_ GUARDED_BY(last_mutex_);
};

}  // namespace queen::broker
