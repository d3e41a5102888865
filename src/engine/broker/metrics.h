// A replica's counters and gauges: their current values, and a history of one row per period.
// To add a metric:
// 1. Counter: append it to Op, increase kOps, and count it in request_metrics.cc.
// 2. Gauge: add a field to ReplicaGauges and set it in Pipeline::gauges() or Replica::gauges(). To keep its
// history, also append it to Gauge, increase kGauges, and add it to ReplicaMetrics::sample_gauges().
// 3. A value that needs a scan of the store: add it to StateSample and collect it in jobs/state_sampler.cc.
// 4. Export it in ops/prometheus.cc, and describe it in docs/operations/monitoring.md.
// 5. If Op or Gauge changed, update docs/formats/metrics.md and tests/golden/metrics/file.hex.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/time_units.h"
#include "wire/fields.h"

namespace queen::broker {

struct StateSample;

// Request counters. The enumerators' numbers are stored in files (docs/formats/metrics.md), so add new ones
// only at the end.
enum class Op : std::uint8_t {
  push_requests,
  push_messages,  // messages stored by pushes; excludes duplicates
  pop_requests,
  pop_messages,
  pop_empty,  // pops that returned no message
  ack_requests,
  ack_success,  // accepted acks of messages with status `completed`
  ack_failed,   // nacks and rejected acks of messages
  dead_letters,
  transactions,  // committed transactions; a queue counts those that pushed to it or acked from it
  errors,        // server errors; excludes invalid requests
  conflated,     // messages skipped by conflation, which delivers only the newest
  partitions_created,
  partitions_deleted,
  // Messages removed by retentionSeconds, completedRetentionSeconds and maxWaitTimeSeconds.
  removed_by_age,
  removed_completed,
  removed_by_wait,
  retention_steps,  // retention's removals, each of a range of messages from one partition
  timers_fired,     // this and the following counters are not kept per queue
  timers_dead_lettered,
  stream_cycles,           // committed processing cycles of stream queries
  stream_cycles_rejected,  // rejected cycles of stream queries, such as those whose lease had ended
  redriven,
  queue_full,  // requests refused because a queue had reached its maxSize
};
inline constexpr std::size_t kOps = 24;

// A summary of delays, such as the time from a message's creation to its delivery.
struct LagSum {
  std::uint64_t count = 0, sum_us = 0, max_us = 0;
  LagSum& operator+=(const LagSum& other);
};

struct OpCounts {
  std::array<std::uint64_t, kOps> counts{};
  LagSum lag;

  std::uint64_t operator[](Op op) const { return counts[static_cast<std::size_t>(op)]; }
  std::uint64_t& operator[](Op op) { return counts[static_cast<std::size_t>(op)]; }
  std::uint64_t acks() const { return (*this)[Op::ack_success] + (*this)[Op::ack_failed]; }
  bool empty() const { return counts == std::array<std::uint64_t, kOps>{}; }
  OpCounts& operator+=(const OpCounts& other);
};

// Gauges that are sampled every few seconds. The enumerators' numbers are stored in files, so add new ones
// only at the end.
enum class Gauge : std::uint8_t {
  cpu_user,    // percent of one core, times 100
  cpu_system,  // percent of one core, times 100
  rss_bytes,
  virtual_bytes,
  waiting_pops,  // pops in progress, including long polls that wait
  inflight,      // entries proposed and not applied
  applied_lag,   // entries committed and not applied
  log_bytes,
  log_files,
  map_used_pct,  // the used percentage of the checkpoint file's LMDB map
};
inline constexpr std::size_t kGauges = 10;

// A summary of one gauge's samples in a period.
struct GaugeRange {
  std::uint64_t sum = 0, min = 0, max = 0, last = 0;
};
struct GaugeSamples {
  std::uint64_t samples = 0;
  std::array<GaugeRange, kGauges> gauges{};

  const GaugeRange& operator[](Gauge gauge) const { return gauges[static_cast<std::size_t>(gauge)]; }
  void add_sample(const std::array<std::uint64_t, kGauges>& values);
  // Adds the samples in `later`, which must have been taken after those in this object.
  GaugeSamples& operator+=(const GaugeSamples& later);
};

// The replica's metrics for one period, which docs/formats/metrics.md calls a node row. For the current
// period, until_us is the present time.
struct NodeRow {
  std::int64_t from_us = 0, until_us = 0;  // the period's start and end, in wall time
  OpCounts ops;
  LagSum loop;  // how late a 100 ms timer fired
  GaugeSamples gauges;
};
struct QueueOpsRow {
  std::int64_t from_us = 0;
  std::string tenant, queue;
  OpCounts ops;
  std::uint64_t parked = 0;  // the queue's long polls that were waiting at the end of the period
};

// The lag of a consumer group on a queue at one time. This and LagQuery are sent to other nodes.
struct LagPoint {
  std::int64_t at_us = 0;                  // when the lag was measured, in wall time
  std::uint64_t messages = 0, age_us = 0;  // unacknowledged messages, and the age of the oldest
};
BOOST_DESCRIBE_STRUCT(LagPoint, (), (at_us, messages, age_us))

struct LagQuery {
  std::string tenant, queue, group;
  std::int64_t from_us = 0, to_us = 0;  // the time range of the query, with both ends included
};
BOOST_DESCRIBE_STRUCT(LagQuery, (), (tenant, queue, group, from_us, to_us))

struct GroupLagRow {
  std::string tenant, queue, group;
  LagPoint lag;
};

struct ParkedPops {
  std::string tenant, queue;
  std::uint64_t count = 0;
};

// The current values of a replica's gauges.
struct ReplicaGauges {
  // The index of the last entry that is in the log, committed, applied, and in a checkpoint.
  std::uint64_t log_index = 0, committed = 0, applied = 0, durable = 0;
  std::uint64_t inflight = 0;
  std::uint64_t log_files = 0, log_bytes = 0;
  std::uint64_t map_used_pct = 0;
  std::uint64_t waiting_pops = 0;
  bool storage_full = false;
  // The usage of the volume as last measured, and the usage at which writes that add data are refused.
  double disk_used_pct = 0, disk_high_pct = 0;
  std::uint64_t disk_free_bytes = 0;
  // The time since the scan of the store that produced Metrics::state() began.
  std::optional<std::int64_t> sample_age_us;
  std::uint64_t syncs = 0, sync_us = 0;  // the number and total duration of the logs' fsyncs since startup
  std::int64_t stall_us = 0;             // how long writes have been waiting for a checkpoint
  // The CPU time of the longest recent step of the planner and of apply.
  std::int64_t plan_step_us = 0, apply_step_us = 0;
  bool memory_pressure = false;
  // The memory that the process used when last measured, and its limit.
  std::uint64_t memory_used_bytes = 0, memory_limit_bytes = 0;
  // The memory limit of each tenant; see MemorySettings::tenant_bytes_max.
  std::uint64_t tenant_limit_bytes = 0;
  // Deduplication: the memory of the append rows and of the Bloom filter, and the number of transaction ids
  // in the index on disk.
  std::uint64_t dedup_row_bytes = 0, dedup_filter_bytes = 0, dedup_indexed_ids = 0;
  std::uint64_t dedup_lookups = 0;  // transaction ids searched in the index on disk since startup
};

struct ProcessUsage {
  std::int64_t cpu_user_us = 0, cpu_system_us = 0;  // since the process started
  std::uint64_t rss_bytes = 0, virtual_bytes = 0;
};
// Reads the process's resource usage from the operating system. Thread-safe.
class ProcessProbe {
 public:
  virtual ~ProcessProbe() = default;
  virtual ProcessUsage use() = 0;
};

struct MetricsSettings {
  // The period at which metrics are stored (METRICS_FLUSH_MS); 0 = count only, and store nothing.
  std::int64_t flush_us = 0;
  std::int64_t node_hours = 168, queue_hours = 24;
  std::uint64_t queue_rows_max = 500'000;
  // The most Prometheus series per metric of queues, groups or streams (QUEEN_METRICS_SERIES_MAX).
  std::size_t series_max = 1000;
  // Measures the process's CPU and memory, and outlives the broker. If null, those gauges are 0.
  ProcessProbe* process = nullptr;

  // Returns the interval at which the gauges are sampled.
  std::int64_t sample_us() const { return std::min<std::int64_t>(5'000'000, flush_us); }
};

// A replica's metrics. Thread-safe. node_rows() and queue_rows() return, in no particular order, one row for
// each period whose starting minute is in the range, including the current period. They read files, so call
// them through AdminService::post().
class Metrics {
 public:
  virtual ~Metrics() = default;
  virtual OpCounts totals() const = 0;  // the request counters since startup
  virtual std::int64_t uptime_us() const = 0;
  virtual LagSum loop_lag() const = 0;  // how late a 100 ms timer has fired since startup
  virtual ReplicaGauges gauges() const = 0;
  virtual ProcessUsage process() const = 0;
  virtual std::vector<ParkedPops> parked() const = 0;
  // Returns the per-queue metrics of the last completed period.
  virtual std::vector<QueueOpsRow> last_rows() const = 0;
  // Returns the end time of the newest period whose metrics are on disk, including those written before the
  // last restart.
  virtual std::optional<std::int64_t> written_until_us() const = 0;

  virtual std::vector<NodeRow> node_rows(std::int64_t from_us, std::int64_t to_us) const = 0;
  virtual std::vector<QueueOpsRow> queue_rows(const std::string& tenant, std::int64_t from_us,
                                              std::int64_t to_us) const = 0;
  // Returns a consumer group's lag at the end of each metrics period that ended while this node led, and in
  // the latest sample (state()).
  virtual std::vector<LagPoint> lag_history(const LagQuery& query) const = 0;
  // Returns the results of the latest periodic scan of the store, without scanning. Null on a follower and
  // before the first scan.
  virtual std::shared_ptr<const StateSample> state() const = 0;
};

// Rounds a timestamp down to the minute. Stored metrics are selected and merged by minute.
constexpr std::int64_t minute_of(std::int64_t us) {
  return us - ((us % kMinuteUs) + kMinuteUs) % kMinuteUs;
}
constexpr std::int64_t hour_of(std::int64_t us) {
  return us - ((us % kHourUs) + kHourUs) % kHourUs;
}

}  // namespace queen::broker
