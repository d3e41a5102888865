// The status and analytics routes, and their shared time ranges, buckets and JSON writers.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "api/common/context.h"
#include "api/common/query.h"
#include "broker/metrics/metrics.h"
#include "broker/query/browse/dead_letters.h"
#include "broker/query/stats/resources.h"
#include "json/writer.h"

namespace queen::api {

struct AnalyticsRange {
  std::int64_t from_us = 0, to_us = 0;  // both inclusive
  std::int64_t bucket_minutes = 1;

  std::int64_t bucket_of(std::int64_t us) const;
  double seconds() const { return static_cast<double>(bucket_minutes) * 60; }
};
// Whether a range is rounded to whole minutes before its bucket width is chosen.
enum class Span : bool { exact, whole_minutes };
std::int64_t bucket_minutes(std::int64_t from_us, std::int64_t to_us, Span span);

// Parses `from` and `to`, which default to the hour before `now_us`. Returns nullopt if either is invalid.
std::optional<AnalyticsRange> parse_analytics_range(const Query& query, std::int64_t now_us,
                                                    Span span = Span::whole_minutes);
// Returns a 400 `bad_request` response.
http::Response analytics_error(std::string_view text);

// The aggregate of the node rows or queue rows in one bucket.
struct BucketStats {
  broker::OpCounts ops;
  broker::LagSum loop;
  broker::GaugeSamples gauges;
  std::uint64_t parked = 0;  // maximum over the rows
  std::int64_t last_seen_us = 0;
  bool has_node_row = false;

  void add(const broker::NodeRow& row);
  void add(const broker::QueueOpsRow& row);
};
using StatsByBucket = std::map<std::int64_t, BucketStats>;  // keyed by bucket start
StatsByBucket buckets_of(std::vector<broker::NodeRow> rows, const AnalyticsRange& range);

// Queue creation times in microseconds, by queue name.
using QueueCreationTimes = std::map<std::string, std::int64_t, std::less<>>;
// Removes the rows of deleted queues, including those from before a queue was recreated.
std::vector<broker::QueueOpsRow> drop_stale_rows(std::vector<broker::QueueOpsRow> rows,
                                                 const QueueCreationTimes& creation_times);
QueueCreationTimes queue_creation_times(broker::Broker& broker, const std::string& tenant);

// The `groupBy` parameter.
enum class GroupBy : std::uint8_t { namespace_name, task, queue };
inline constexpr std::string_view kBadGroupBy = "bad groupBy: it must be namespace, task or queue";
std::optional<GroupBy> parse_group_by(std::string_view text);
// Returns the queue's name or label. A missing label is the empty string.
std::string group_key_of(GroupBy group_by, const std::string& queue, const store::QueueRow& row);
// Parses `queue`, `namespace` and `task`. An empty label selects the queues that have none.
broker::QueueFilter parse_label_filter(const Query& query);
// Writes `namespace` and `task`.
void write_label_strings(JsonWriter& out, const store::QueueRow& row);

void write_time_range(JsonWriter& out, const AnalyticsRange& range);
void write_rate(JsonWriter& out, std::string_view name, std::uint64_t count, const AnalyticsRange& range);
// What write_lag_ms() writes when there are no samples.
enum class NoLag : bool { null, zero };
void write_lag_ms(JsonWriter& out, std::string_view average, std::string_view maximum,
                  const broker::LagSum& lag, NoLag none);
// Writes the object that describes a node. The caller must close it.
void write_worker(JsonWriter& out, const std::string& node_name, const BucketStats& sum);
// Aggregates this node's rows that end at or after `since_us`. Returns nullopt if there are none.
std::optional<BucketStats> node_stats_since(const broker::Metrics& metrics, std::int64_t since_us);

// Replaces the numbers, dates and ids in an error message with placeholders: `job <n> died at <date>`.
std::string error_signature(std::string_view error);
std::string render_signatures(std::string_view queue, const broker::DeadLetterPage& page);

void handle_status(const SharedContext& context, Inbound inbound);
void handle_status_analytics(const SharedContext& context, Inbound inbound);
void handle_status_buffers(const SharedContext& context, Inbound inbound);
void handle_stats_refresh(const SharedContext& context, Inbound inbound);
void handle_system_metrics(const SharedContext& context, Inbound inbound);
void handle_worker_metrics(const SharedContext& context, Inbound inbound);
void handle_queue_ops(const SharedContext& context, Inbound inbound);
void handle_queue_lag(const SharedContext& context, Inbound inbound);
void handle_parked_replicas(const SharedContext& context, Inbound inbound);
void handle_workload(const SharedContext& context, Inbound inbound);
void handle_retention(const SharedContext& context, Inbound inbound);
void handle_partition_liveness(const SharedContext& context, Inbound inbound);
void handle_shared_state(const SharedContext& context, Inbound inbound);
void handle_dlq_signatures(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
