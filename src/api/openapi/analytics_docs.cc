// The operator's figures (operations.md 6).
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace figure_routes {

using http::Method;

constexpr std::string_view kInstant = R"({"type":"string","format":"date-time"})";
constexpr std::string_view kText = R"({"type":"string"})";
constexpr std::string_view kFromText = "Inclusive; an hour ago when absent. One that does not parse: 400.";
constexpr std::string_view kToText = "Inclusive; now when absent. One that does not parse: 400.";

constexpr std::array kStatusQuery = {QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
                                     QueryDoc{"queue", kText, "Count this queue alone."},
                                     QueryDoc{"namespace", kText, "Count queues with this label alone."},
                                     QueryDoc{"task", kText, "Count queues with this label alone."}};
constexpr std::array kQueueQuery = {QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
                                    QueryDoc{"queue", kText, "This queue alone."}};
constexpr std::array kSystemQuery = {QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
                                     QueryDoc{"hostname", kText, "This node alone."},
                                     QueryDoc{"workerId", kText, "This worker alone."}};
constexpr std::array kWorkerQuery = {
    QueryDoc{"from", kInstant, kFromText}, QueryDoc{"to", kInstant, kToText},
    QueryDoc{"hostname", kText, "This node alone."},
    QueryDoc{"workerId", R"({"type":"integer","minimum":0,"maximum":1000000})",
             "This worker alone. No integer: 400."}};

constexpr std::array kSignaturesQuery = {
    QueryDoc{"queue", R"({"type":"string","minLength":1})", "The queue of the dead letters.", true},
    QueryDoc{"limit", R"({"type":"integer","default":200})",
             "Newest dead letters to look at, used within 1 and 1000."}};

constexpr ResponseDoc kFault{400, "A value of the query does not parse.",
                             R"({"$ref":"#/components/schemas/Refusal"})"};
constexpr std::array kStatusResponses = {
    ResponseDoc{200, "Throughput by bucket, and how the queues stand now.",
                R"({"$ref":"#/components/schemas/StatusAnswer"})"},
    kFault};
constexpr std::array kStatusQueuesResponses = {
    ResponseDoc{200, "The queues, newest first.", R"({"$ref":"#/components/schemas/QueuesAnswer"})"}};
constexpr std::array kStatusQueueResponses = {
    ResponseDoc{200, "The queue.", R"({"$ref":"#/components/schemas/QueueStatus"})"},
    ResponseDoc{404, "No such queue.", R"({"$ref":"#/components/schemas/Refusal"})"}};
constexpr std::array kAnalyticsResponses = {ResponseDoc{
    200, "The messages that are retained now.", R"({"$ref":"#/components/schemas/StatusAnalytics"})"}};
constexpr std::array kBuffersResponses = {
    ResponseDoc{200, "Entries on their way.", R"({"$ref":"#/components/schemas/StatusBuffers"})"}};
constexpr std::array kRefreshResponses = {
    ResponseDoc{200, "Nothing had to be done.", R"({"$ref":"#/components/schemas/StatsRefreshed"})"}};
constexpr std::array kSystemResponses = {
    ResponseDoc{200, "Gauges of each node.", R"({"$ref":"#/components/schemas/SystemMetrics"})"}, kFault};
constexpr std::array kWorkerResponses = {
    ResponseDoc{200, "Counts of all nodes.", R"({"$ref":"#/components/schemas/WorkerMetrics"})"}, kFault};
constexpr std::array kOpsResponses = {
    ResponseDoc{200, "Counts by bucket and queue.", R"({"$ref":"#/components/schemas/QueueOps"})"}, kFault};
constexpr std::array kLagResponses = {
    ResponseDoc{200, "Delays of deliveries by bucket and queue, the newest bucket first.",
                R"({"$ref":"#/components/schemas/QueueLag"})"},
    kFault};
constexpr std::array kParkedResponses = {
    ResponseDoc{200, "Long polls that waited, by bucket, queue and node.",
                R"({"$ref":"#/components/schemas/ParkedReplicas"})"},
    kFault};
constexpr std::array kSignaturesResponses = {
    ResponseDoc{200, "What the dead letters have in common.",
                R"({"$ref":"#/components/schemas/DeadLetterSignatures"})"},
    ResponseDoc{400, "No queue is named.", R"({"$ref":"#/components/schemas/Refusal"})"}};

constexpr RouteDoc reads(std::string_view pattern, std::string_view id, std::string_view summary,
                         std::span<const QueryDoc> query, std::span<const ResponseDoc> answers) {
  return {Method::get, pattern, id, "figures", summary, query, "", false, answers, {}};
}

constexpr std::array kDocs = {
    reads("/api/v1/status", "figures", "Throughput and standing", kStatusQuery, kStatusResponses),
    reads("/api/v1/status/queues", "queueFigures", "Figures of the queues", {}, kStatusQueuesResponses),
    reads("/api/v1/status/queues/:queue", "queueStatus", "One queue with its partitions", {},
          kStatusQueueResponses),
    reads("/api/v1/status/analytics", "analytics", "Messages retained now", {}, kAnalyticsResponses),
    reads("/api/v1/status/buffers", "buffers", "Entries on their way", {}, kBuffersResponses),
    RouteDoc{Method::post,
             "/api/v1/stats/refresh",
             "refreshStats",
             "figures",
             "Kept for older clients: figures are always fresh",
             {},
             R"({"type":"object"})",
             false,
             kRefreshResponses,
             {}},
    reads("/api/v1/analytics/system-metrics", "systemMetrics", "Gauges of the nodes", kSystemQuery,
          kSystemResponses),
    reads("/api/v1/analytics/worker-metrics", "workerMetrics", "Counts of the nodes", kWorkerQuery,
          kWorkerResponses),
    reads("/api/v1/analytics/queue-ops", "queueOps", "Counts of the queues", kQueueQuery, kOpsResponses),
    reads("/api/v1/analytics/queue-lag", "queueLag", "Delays of deliveries", kQueueQuery, kLagResponses),
    reads("/api/v1/analytics/dlq-signatures", "deadLetterSignatures", "What dead letters have in common",
          kSignaturesQuery, kSignaturesResponses),
    reads("/api/v1/analytics/queue-parked-replicas", "queueParkedReplicas", "Long polls that waited",
          kQueueQuery, kParkedResponses),
};

}  // namespace figure_routes

std::span<const RouteDoc> figure_docs() {
  return figure_routes::kDocs;
}

}  // namespace queen::api
