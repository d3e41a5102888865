// OpenAPI descriptions of the status and analytics routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace analytics_routes {

using http::Method;

constexpr std::string_view kInstant = R"({"type":"string","format":"date-time"})";
constexpr std::string_view kText = R"({"type":"string"})";
constexpr std::string_view kFromText = "Start of the range, inclusive. Defaults to one hour ago.";
constexpr std::string_view kToText = "End of the range, inclusive. Defaults to now.";

constexpr std::array kStatusQuery = {QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
                                     QueryDoc{"queue", kText, "Only this queue."},
                                     QueryDoc{"namespace", kText, "Only queues with this label."},
                                     QueryDoc{"task", kText, "Only queues with this label."}};
constexpr std::array kQueueQuery = {QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
                                    QueryDoc{"queue", kText, "Only this queue."}};
constexpr std::array kSystemQuery = {QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
                                     QueryDoc{"hostname", kText, "Only this node."},
                                     QueryDoc{"workerId", kText, "Only this worker."}};
constexpr std::array kWorkerQuery = {
    QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
    QueryDoc{"hostname", kText, "Only this node."},
    QueryDoc{"workerId", R"({"type":"integer","minimum":0,"maximum":1000000})", "Only this worker."}};

constexpr std::array kSignaturesQuery = {
    QueryDoc{"queue", R"({"type":"string","minLength":1})", "The queue of the dead letters.", true},
    QueryDoc{"limit", R"({"type":"integer","default":200})",
             "Number of recent dead letters to sample, clamped to between 1 and 1000."}};

constexpr std::string_view kGroupBy = R"({"type":"string","enum":["namespace","task","queue"]})";
constexpr QueryDoc kQueueFilter{"queue", kText, "Only this queue."};
constexpr QueryDoc kNamespaceFilter{"namespace", kText,
                                    "Only queues with this label; if empty, without one."};
constexpr QueryDoc kTaskFilter{"task", kText, "Only queues with this label; if empty, without one."};
constexpr std::array kWorkloadQuery = {
    QueryDoc{"from", kInstant, kFromText},
    QueryDoc{"to", kInstant, kToText},
    QueryDoc{"groupBy", kGroupBy, "What a row describes. Defaults to namespace."},
    kQueueFilter,
    kNamespaceFilter,
    kTaskFilter};
constexpr std::array kRetentionQuery = {
    QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
    QueryDoc{"groupBy", kGroupBy, "If given, adds rows with the totals of each value."}, kQueueFilter};
constexpr std::array kLivenessQuery = {kQueueFilter, kNamespaceFilter, kTaskFilter,
                                       QueryDoc{"limit", R"({"type":"integer","default":20})",
                                                "Number of queues, clamped to between 1 and 200."}};

constexpr ResponseDoc kBadQuery{400, "A query parameter is invalid.",
                                R"({"$ref":"#/components/schemas/RouteError"})"};
constexpr std::array kStatusResponses = {
    ResponseDoc{200, "Throughput per bucket and current queue statistics.",
                R"({"$ref":"#/components/schemas/StatusResponse"})"},
    kBadQuery};
constexpr std::array kStatusQueuesResponses = {
    ResponseDoc{200, "The queues, newest first.", R"({"$ref":"#/components/schemas/QueuesResponse"})"}};
constexpr std::array kStatusQueueResponses = {
    ResponseDoc{200, "The queue.", R"({"$ref":"#/components/schemas/QueueStatus"})"},
    ResponseDoc{404, "No such queue.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kAnalyticsResponses = {ResponseDoc{
    200, "The messages that are retained now.", R"({"$ref":"#/components/schemas/StatusAnalytics"})"}};
constexpr std::array kBuffersResponses = {ResponseDoc{200, "The number of log entries in flight.",
                                                      R"({"$ref":"#/components/schemas/StatusBuffers"})"}};
constexpr std::array kRefreshResponses = {
    ResponseDoc{200, "No refresh was needed.", R"({"$ref":"#/components/schemas/StatsRefreshed"})"}};
constexpr std::array kSystemResponses = {
    ResponseDoc{200, "Gauges of each node.", R"({"$ref":"#/components/schemas/SystemMetrics"})"}, kBadQuery};
constexpr std::array kWorkerResponses = {
    ResponseDoc{200, "Counts of all nodes.", R"({"$ref":"#/components/schemas/WorkerMetrics"})"}, kBadQuery};
constexpr std::array kOpsResponses = {
    ResponseDoc{200, "Counts by bucket and queue.", R"({"$ref":"#/components/schemas/QueueOps"})"},
    kBadQuery};
constexpr std::array kThroughputResponses = {
    ResponseDoc{200, "Counts by bucket, summed over queues and nodes. Idle buckets are omitted.",
                R"({"$ref":"#/components/schemas/Throughput"})"},
    kBadQuery};
constexpr std::array kLagResponses = {
    ResponseDoc{200, "Delivery lag by bucket and queue, newest bucket first.",
                R"({"$ref":"#/components/schemas/QueueLag"})"},
    kBadQuery};
constexpr std::array kParkedResponses = {
    ResponseDoc{200, "Long polls that waited, by bucket, queue and node.",
                R"({"$ref":"#/components/schemas/ParkedReplicas"})"},
    kBadQuery};
constexpr std::array kSignaturesResponses = {
    ResponseDoc{200, "Dead letters grouped by error, group, retry count and day.",
                R"({"$ref":"#/components/schemas/DeadLetterSignatures"})"},
    ResponseDoc{400, "The queue parameter is missing.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kWorkloadResponses = {
    ResponseDoc{200, "Traffic through this node, and the current backlog.",
                R"({"$ref":"#/components/schemas/Workload"})"},
    kBadQuery};
constexpr std::array kRetentionResponses = {
    ResponseDoc{200, "Messages removed, by bucket and rule.",
                R"({"$ref":"#/components/schemas/RetentionHistory"})"},
    kBadQuery};
constexpr std::array kLivenessResponses = {
    ResponseDoc{200, "The queues with the most partitions.",
                R"({"$ref":"#/components/schemas/PartitionLiveness"})"},
    kBadQuery};
constexpr std::array kSharedStateResponses = {ResponseDoc{200, "The progress of this node's state machine.",
                                                          R"({"$ref":"#/components/schemas/SharedState"})"}};

constexpr RouteDoc reads(std::string_view pattern, std::string_view id, std::string_view summary,
                         std::span<const QueryDoc> query, std::span<const ResponseDoc> responses) {
  return {Method::get, pattern, id, "analytics", summary, query, "", false, responses, {}};
}

constexpr std::array kDocs = {
    reads("/api/v1/status", "status", "Get throughput and queue status", kStatusQuery, kStatusResponses),
    reads("/api/v1/status/queues", "queueStats", "Get queue statistics",
          std::span(kQueueListQuery).first(kQueueListQuery.size() - 1), kStatusQueuesResponses),
    reads("/api/v1/status/queues/:queue", "queueStatus", "One queue with its partitions", kQueueViewQuery,
          kStatusQueueResponses),
    reads("/api/v1/status/analytics", "analytics", "Messages retained now", {}, kAnalyticsResponses),
    reads("/api/v1/status/buffers", "buffers", "Count log entries in flight", {}, kBuffersResponses),
    RouteDoc{Method::post,
             "/api/v1/stats/refresh",
             "refreshStats",
             "analytics",
             "No-op kept for older clients",
             {},
             R"({"type":"object"})",
             false,
             kRefreshResponses,
             {}},
    reads("/api/v1/analytics/system-metrics", "systemMetrics", "Get node gauges", kSystemQuery,
          kSystemResponses),
    reads("/api/v1/analytics/worker-metrics", "workerMetrics", "Get node counters", kWorkerQuery,
          kWorkerResponses),
    reads("/api/v1/analytics/queue-ops", "queueOps", "Get queue counters", kQueueQuery, kOpsResponses),
    reads("/api/v1/analytics/throughput", "throughput", "Get message counts of all nodes", kQueueQuery,
          kThroughputResponses),
    reads("/api/v1/analytics/queue-lag", "queueLag", "Get delivery lag per queue", kQueueQuery,
          kLagResponses),
    reads("/api/v1/analytics/workload", "workload", "Get traffic and backlog by namespace, task or queue",
          kWorkloadQuery, kWorkloadResponses),
    reads("/api/v1/analytics/retention", "retentionHistory", "Count messages removed by retention",
          kRetentionQuery, kRetentionResponses),
    reads("/api/v1/analytics/partition-liveness", "partitionLiveness", "Count recently written partitions",
          kLivenessQuery, kLivenessResponses),
    reads("/api/v1/system/shared-state", "sharedState", "Get the applied and checkpointed log indexes", {},
          kSharedStateResponses),
    reads("/api/v1/analytics/dlq-signatures", "deadLetterSignatures", "Summarize dead letters",
          kSignaturesQuery, kSignaturesResponses),
    reads("/api/v1/analytics/queue-parked-replicas", "queueParkedReplicas", "Count waiting long polls",
          kQueueQuery, kParkedResponses),
};

}  // namespace analytics_routes

std::span<const RouteDoc> analytics_docs() {
  return analytics_routes::kDocs;
}

}  // namespace queen::api
