// Aggregates the history of the metrics into buckets of time. The functions that take Metrics read files, so
// call them through AdminService::post().
#pragma once

#include <map>
#include <string_view>

#include "broker/metrics.h"

namespace queen::broker {

// A range of wall time, divided into buckets of equal width. A longer range gets wider buckets.
struct TimeBuckets {
  // Whether the length of the time range is rounded to whole minutes before the bucket width is chosen from
  // it.
  enum class Length : bool { exact, whole_minutes };
  static TimeBuckets between(std::int64_t from_us, std::int64_t to_us, Length length = Length::whole_minutes);

  // Returns the start of the bucket that contains the time `us`. Buckets begin at multiples of their width
  // within each hour, so none spans more than an hour.
  std::int64_t start_of(std::int64_t us) const;
  // Returns the starts of the first `count_max` buckets.
  std::vector<std::int64_t> starts(std::size_t count_max) const;
  double per_second(std::uint64_t count) const {
    return static_cast<double>(count) / static_cast<double>(minutes * 60);
  }

  std::int64_t from_us = 0, to_us = 0;  // the first and the last instant of the range, both inclusive
  std::int64_t minutes = 1;             // the width of each bucket
};

// The aggregate of the metrics history, of the node or of queues, within one bucket of time.
struct BucketStats {
  OpCounts ops;
  LagSum loop;
  GaugeSamples gauges;
  std::uint64_t parked = 0;  // the most pops that were waiting for messages in any sample of this period
  std::int64_t last_seen_us = 0;
  bool has_node_row = false;

  void add(const NodeRow& row);
  void add(const QueueOpsRow& row);
};
using StatsByBucket = std::map<std::int64_t, BucketStats>;  // keyed by bucket start
OpCounts total_of(const StatsByBucket& buckets);

StatsByBucket node_buckets(const Metrics& metrics, const TimeBuckets& range);
// Aggregates the rows of this node's metrics history that end at or after `since_us`. Returns nullopt if
// there are none.
std::optional<BucketStats> node_stats_since(const Metrics& metrics, std::int64_t since_us);

// Orders samples of consumer lag by time. If there are more than `count_max`, neighbours are merged into
// their maximum.
std::vector<LagPoint> lag_peaks(std::vector<LagPoint> points, std::size_t count_max = 360);

// Returns the metrics history of `queues`, without the rows of a deleted queue that had the same name. Each
// row's `from_us` is rounded down to the start of its time bucket. The type Queue must have the members
// `name` and `row`.
template <class Queue>
std::vector<QueueOpsRow> queue_history(const Metrics& metrics, const std::string& tenant,
                                       const std::vector<Queue>& queues, const TimeBuckets& range) {
  std::map<std::string_view, std::int64_t> creation_times;
  for (const Queue& queue : queues) creation_times.emplace(queue.name, queue.row.created_at);
  std::vector<QueueOpsRow> rows = metrics.queue_rows(tenant, range.from_us, range.to_us);
  std::erase_if(rows, [&](const QueueOpsRow& row) {
    const auto created = creation_times.find(row.queue);
    return created == creation_times.end() || minute_of(row.from_us) < minute_of(created->second);
  });
  for (QueueOpsRow& row : rows) row.from_us = range.start_of(row.from_us);
  return rows;
}

}  // namespace queen::broker
