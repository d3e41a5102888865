// Time ranges, buckets and aggregation for the analytics routes.
#include "api/admin/analytics.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>

#include "api/common/instant.h"
#include "base/time_units.h"

namespace queen::api {
namespace {

struct Width {
  double up_to_minutes;
  std::int64_t bucket_minutes;
};
constexpr std::array kWidths = {Width{60, 1}, Width{360, 5}, Width{1440, 15}, Width{10'080, 60}};
constexpr std::int64_t kWidest = 360;

}  // namespace

std::int64_t bucket_minutes(std::int64_t from_us, std::int64_t to_us, Span span) {
  double minutes = static_cast<double>(to_us - from_us) / static_cast<double>(kMinuteUs);
  if (span == Span::whole_minutes) minutes = std::round(minutes);
  for (const Width& width : kWidths)
    if (minutes <= width.up_to_minutes) return width.bucket_minutes;
  return kWidest;
}

// Rounds down to a multiple of the bucket width within the hour, so no bucket spans more than an hour.
std::int64_t AnalyticsRange::bucket_of(std::int64_t us) const {
  const std::int64_t hour = us - ((us % kHourUs) + kHourUs) % kHourUs;
  const std::int64_t minute = (us - hour) / kMinuteUs;
  return hour + minute / bucket_minutes * bucket_minutes * kMinuteUs;
}

std::optional<AnalyticsRange> parse_analytics_range(const Query& query, std::int64_t now_us, Span span) {
  AnalyticsRange out{now_us - kHourUs, now_us, 1};
  const auto read = [&](std::string_view name, std::int64_t& into) {
    const auto text = query.non_empty(name);
    if (!text) return true;
    const auto instant = parse_instant_ms(*text);
    into = instant.value_or(0);
    return instant.has_value();
  };
  if (!read("from", out.from_us) || !read("to", out.to_us)) return std::nullopt;
  out.bucket_minutes = bucket_minutes(out.from_us, out.to_us, span);
  return out;
}

http::Response analytics_error(std::string_view text) {
  return error_response("bad_request", text);
}

void BucketStats::add(const broker::NodeRow& row) {
  ops += row.ops;
  loop += row.loop;
  gauges += row.gauges;
  last_seen_us = std::max(last_seen_us, row.until_us);
  has_node_row = true;
}

void BucketStats::add(const broker::QueueOpsRow& row) {
  ops += row.ops;
  parked = std::max(parked, row.parked);
}

StatsByBucket buckets_of(std::vector<broker::NodeRow> rows, const AnalyticsRange& range) {
  std::ranges::stable_sort(rows, {}, &broker::NodeRow::from_us);  // GaugeRange::last needs time order
  StatsByBucket out;
  for (const broker::NodeRow& row : rows) out[range.bucket_of(row.from_us)].add(row);
  return out;
}

std::vector<broker::QueueOpsRow> drop_stale_rows(std::vector<broker::QueueOpsRow> rows,
                                                 const QueueCreationTimes& creation_times) {
  std::erase_if(rows, [&](const broker::QueueOpsRow& row) {
    const auto age = creation_times.find(row.queue);
    return age == creation_times.end() || broker::minute_of(row.from_us) < broker::minute_of(age->second);
  });
  return rows;
}

QueueCreationTimes queue_creation_times(broker::Broker& broker, const std::string& tenant) {
  QueueCreationTimes out;
  for (auto& queue : broker.admin().queues(tenant, broker::QueueDetail::names).queues)
    out.emplace(std::move(queue.name), queue.row.created_at);
  return out;
}

std::optional<GroupBy> parse_group_by(std::string_view text) {
  if (text == "namespace") return GroupBy::namespace_name;
  if (text == "task") return GroupBy::task;
  if (text == "queue") return GroupBy::queue;
  return std::nullopt;
}

std::string group_key_of(GroupBy group_by, const std::string& queue, const store::QueueRow& row) {
  if (group_by == GroupBy::queue) return queue;
  return (group_by == GroupBy::task ? row.task : row.namespace_name).value_or("");
}

broker::QueueFilter parse_label_filter(const Query& query) {
  return {query.non_empty("queue"), query.text("namespace"), query.text("task")};
}

void write_label_strings(JsonWriter& out, const store::QueueRow& row) {
  out.name("namespace").text(row.namespace_name.value_or("")).name("task").text(row.task.value_or(""));
}

void write_time_range(JsonWriter& out, const AnalyticsRange& range) {
  out.name("timeRange").open('{').name("from").instant_ms(range.from_us).name("to").instant_ms(range.to_us);
  out.close('}');
}

void write_rate(JsonWriter& out, std::string_view name, std::uint64_t count, const AnalyticsRange& range) {
  out.name(name).decimal(static_cast<double>(count) / range.seconds());
}

void write_lag_ms(JsonWriter& out, std::string_view average, std::string_view maximum,
                  const broker::LagSum& lag, NoLag none) {
  if (lag.count == 0) {
    const std::string_view empty = none == NoLag::null ? "null" : "0";
    out.name(average).raw(empty).name(maximum).raw(empty);
    return;
  }
  out.name(average).decimal(static_cast<double>(lag.sum_us) / static_cast<double>(lag.count) / 1000);
  out.name(maximum).decimal(static_cast<double>(lag.max_us) / 1000);
}

void write_worker(JsonWriter& out, const std::string& node_name, const BucketStats& sum) {
  using broker::Op;
  out.open('{').name("hostname").text(node_name).name("workerId").number(0);
  write_lag_ms(out, "avgEventLoopLagMs", "maxEventLoopLagMs", sum.loop, NoLag::zero);
  out.name("freeSlots").null().name("dbConnections").null().name("jobQueueSize").null();
  out.name("messagesProcessed")
      .number(sum.ops[Op::push_messages] + sum.ops[Op::pop_messages] + sum.ops.acks());
}

std::optional<BucketStats> node_stats_since(const broker::Metrics& metrics, std::int64_t since_us) {
  std::optional<BucketStats> out;
  // Rows are selected by their start, which can be one flush period (METRICS_FLUSH_MS) before their end.
  constexpr std::int64_t kPeriodUsMax = kHourUs + kMinuteUs;
  for (const broker::NodeRow& row : metrics.node_rows(since_us - kPeriodUsMax, since_us + kPeriodUsMax)) {
    if (row.until_us < since_us) continue;
    if (!out) out.emplace();
    out->add(row);
  }
  return out;
}

}  // namespace queen::api
