// Implements Metrics: owns the counters, samples the gauges, and writes history rows once per period.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/executor.h"
#include "base/clock.h"
#include "base/log.h"
#include "broker/metrics/counters.h"
#include "broker/metrics/history_files.h"
#include "broker/metrics/metrics.h"
#include "broker/metrics/state_sampler.h"
#include "disk/disk.h"
#include "store/store.h"

namespace queen::broker {

// Thread-safe. Row queries hold flush_mutex_ shared and a flush holds it exclusively, both across file I/O.
// No other lock is taken under last_mutex_.
class NodeMetrics final : public Metrics {
 public:
  struct Parts {
    const store::Store& store;
    disk::Disk& disk;
    Clock& clock;
    Executor& files;   // samples the gauges and writes the rows
    Executor& timers;  // its lateness is reported as loop lag
    std::function<NodeGauges()> gauges;
    std::function<std::vector<ParkedPops>()> parked;
    std::function<bool()> storage_full;  // if true, queue rows are not written
    std::function<std::vector<std::unique_ptr<StateScan>>()> make_scans;  // see StateSampler
    std::function<bool()> leading;
  };
  NodeMetrics(Parts parts, const std::string& data_directory, MetricsSettings settings, const Logger& log);

  void start();
  // Writes the current period's rows. Call it after both executors have stopped. Idempotent.
  void finish();

  CounterHandle of(std::string_view tenant, std::string_view queue);
  OpCounters& node() { return node_; }
  // Drops the counters and the history of the tenant's queues, in the background.
  void erase_tenant(std::string tenant);

  OpCounts totals() const override;
  std::int64_t uptime_us() const override { return parts_.clock.mono_us() - started_mono_us_; }
  LagSum loop_lag() const override;
  NodeGauges gauges() const override;
  ProcessUsage process() const override;
  std::vector<ParkedPops> parked() const override { return parts_.parked(); }
  std::vector<QueueOpsRow> last_rows() const override;
  std::optional<std::int64_t> written_until_us() const override;
  std::vector<NodeRow> node_rows(std::int64_t from_us, std::int64_t to_us) const override;
  std::vector<QueueOpsRow> queue_rows(const std::string& tenant, std::int64_t from_us,
                                      std::int64_t to_us) const override;
  std::shared_ptr<const StateSample> state() const override { return sampler_.latest(); }

 private:
  void tick_sample();
  void tick_flush();
  void tick_loop(std::int64_t due_us);
  void sample_gauges();
  void flush();
  std::int64_t next_flush_in_us() const;
  // Requires flush_mutex_, shared or exclusive.
  NodeRow running_row() const;
  std::vector<QueueOpsRow> with_parked(std::vector<QueueOpsRow> rows) const;
  std::optional<std::int64_t> created_at(const QueueOpsRow& row) const;  // nullopt = no such queue

  const Parts parts_;
  const MetricsSettings settings_;
  const std::int64_t started_mono_us_;
  OpCounters node_, loop_;  // current period; loop_ uses only the lag
  QueueCounterTable queues_;
  StateSampler sampler_;

  mutable std::shared_mutex flush_mutex_;  // guards what follows, down to finished_
  HistoryFiles files_;
  std::int64_t period_from_us_ = 0;
  std::int64_t written_until_us_ = 0;  // 0: no row was written yet
  bool finished_ = false;

  mutable std::mutex last_mutex_;  // guards what follows
  GaugeSamples samples_;           // current period
  OpCounts node_before_;           // total of completed periods
  LagSum loop_before_;
  ProcessUsage used_;  // at the previous sample
  std::int64_t used_mono_us_ = 0;
  std::vector<QueueOpsRow> last_rows_;
};

}  // namespace queen::broker
