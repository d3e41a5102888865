#include "broker/metrics/time_buckets.h"

#include <algorithm>
#include <cmath>

namespace queen::broker {

TimeBuckets TimeBuckets::between(std::int64_t from_us, std::int64_t to_us, Length length) {
  struct Width {
    double up_to_minutes;
    std::int64_t minutes;
  };
  constexpr std::array kWidths = {Width{60, 1}, Width{360, 5}, Width{1440, 15}, Width{10'080, 60}};
  constexpr std::int64_t kWidest = 360;

  double range_minutes = static_cast<double>(to_us - from_us) / static_cast<double>(kMinuteUs);
  if (length == Length::whole_minutes) range_minutes = std::round(range_minutes);
  for (const Width& width : kWidths)
    if (range_minutes <= width.up_to_minutes) return {from_us, to_us, width.minutes};
  return {from_us, to_us, kWidest};
}

std::int64_t TimeBuckets::start_of(std::int64_t us) const {
  const std::int64_t hour = hour_of(us);
  const std::int64_t minute = (us - hour) / kMinuteUs;
  return hour + minute / minutes * minutes * kMinuteUs;
}

std::vector<std::int64_t> TimeBuckets::starts(std::size_t count_max) const {
  const std::int64_t step_us = std::min(minutes * kMinuteUs, kHourUs);
  std::vector<std::int64_t> out;
  for (std::int64_t at = start_of(from_us); at <= to_us && out.size() < count_max; at += step_us)
    out.push_back(at);
  return out;
}

void BucketStats::add(const NodeRow& row) {
  ops += row.ops;
  loop += row.loop;
  gauges += row.gauges;
  last_seen_us = std::max(last_seen_us, row.until_us);
  has_node_row = true;
}

void BucketStats::add(const QueueOpsRow& row) {
  ops += row.ops;
  parked = std::max(parked, row.parked);
}

OpCounts total_of(const StatsByBucket& buckets) {
  OpCounts total;
  for (const auto& [start_us, stats] : buckets) total += stats.ops;
  return total;
}

StatsByBucket node_buckets(const Metrics& metrics, const TimeBuckets& range) {
  std::vector<NodeRow> rows = metrics.node_rows(range.from_us, range.to_us);
  // Sort by time, because each bucket reports the gauge values of the row that was added last.
  std::ranges::stable_sort(rows, {}, &NodeRow::from_us);
  StatsByBucket out;
  for (const NodeRow& row : rows) out[range.start_of(row.from_us)].add(row);
  return out;
}

std::optional<BucketStats> node_stats_since(const Metrics& metrics, std::int64_t since_us) {
  // An upper bound on the time that one row of metrics covers (METRICS_FLUSH_MS). node_rows() selects rows by
  // their start, so the searched range is widened by this much.
  constexpr std::int64_t kPeriodUsMax = kHourUs + kMinuteUs;
  BucketStats out;
  for (const NodeRow& row : metrics.node_rows(since_us - kPeriodUsMax, since_us + kPeriodUsMax))
    if (row.until_us >= since_us) out.add(row);
  return out.has_node_row ? std::optional(out) : std::nullopt;
}

std::vector<LagPoint> lag_peaks(std::vector<LagPoint> points, std::size_t count_max) {
  std::ranges::sort(points, {}, &LagPoint::at_us);
  points.erase(std::ranges::unique(points, {}, &LagPoint::at_us).begin(), points.end());
  std::vector<LagPoint> out(std::min(points.size(), count_max));
  for (std::size_t i = 0; i < points.size(); ++i) {
    LagPoint& peak = out[i * out.size() / points.size()];
    peak = {points[i].at_us, std::max(peak.messages, points[i].messages),
            std::max(peak.age_us, points[i].age_us)};
  }
  return out;
}

}  // namespace queen::broker
