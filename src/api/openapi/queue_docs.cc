// OpenAPI descriptions of the queue configuration and statistics routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace queue_routes {

using http::Method;

constexpr std::array kConfigureResponses = {
    ResponseDoc{200, "The resulting configuration.", R"({"$ref":"#/components/schemas/ConfigureResponse"})"},
    ResponseDoc{400, "A field is invalid.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kQueuesResponses = {
    ResponseDoc{200, "The newest queue first.", R"({"$ref":"#/components/schemas/QueuesResponse"})"}};
constexpr ResponseDoc kNoQueue{404, "No such queue.", R"({"$ref":"#/components/schemas/RouteError"})"};
constexpr std::array kQueueResponses = {
    ResponseDoc{200, "The queue with its partitions.", R"({"$ref":"#/components/schemas/QueueDetail"})"},
    kNoQueue};
constexpr std::array kDepthQuery = {
    QueryDoc{"group", R"({"type":"string"})", "Defaults to the named group that is furthest behind."}};
constexpr std::array kDepthResponses = {ResponseDoc{200, "The group's pending message counts.",
                                                    R"({"$ref":"#/components/schemas/DepthResponse"})"},
                                        kNoQueue};
constexpr std::array kSizesResponses = {
    ResponseDoc{200, "Retained bytes by partition.", R"({"$ref":"#/components/schemas/SizesResponse"})"},
    kNoQueue};
constexpr std::array kQueueDeleteResponses = {
    ResponseDoc{200, "The queue was deleted or did not exist.",
                R"({"$ref":"#/components/schemas/QueueDeleteResponse"})"}};
constexpr std::array kPartitionsQuery = {
    QueryDoc{"queue", R"({"type":"string"})", "Only partitions of this queue."},
    QueryDoc{"limit", R"({"type":"integer","default":610})", "Maximum rows, clamped to between 1 and 5000."}};
constexpr std::array kPartitionsResponses = {
    ResponseDoc{200, "The partitions with most pending messages first.",
                R"({"$ref":"#/components/schemas/PartitionsResponse"})"},
    kNoQueue};
constexpr std::array kNamespacesResponses = {
    ResponseDoc{200, "Statistics by label.", R"({"$ref":"#/components/schemas/NamespacesResponse"})"}};
constexpr std::array kTasksResponses = {
    ResponseDoc{200, "Statistics by label.", R"({"$ref":"#/components/schemas/TasksResponse"})"}};
constexpr std::array kOverviewResponses = {
    ResponseDoc{200, "Totals over all queues.", R"({"$ref":"#/components/schemas/OverviewResponse"})"}};
constexpr std::array kSummaryQuery = {
    QueryDoc{"queue", R"({"type":"string"})", "Only this queue, with its options."}};
constexpr std::array kSummaryResponses = {ResponseDoc{
    200, "The queues by name. With many partitions, `counts` can be minutes old, and null at first.",
    R"({"$ref":"#/components/schemas/SummaryResponse"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/configure",
             "configure",
             "queues",
             "Create or update a queue",
             {},
             R"({"$ref":"#/components/schemas/ConfigureRequest"})",
             true,
             kConfigureResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/queues",
             "listQueues",
             "queues",
             "List queues",
             kQueueListQuery,
             "",
             false,
             kQueuesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/queues/:queue",
             "getQueue",
             "queues",
             "Get a queue",
             kQueueViewQuery,
             "",
             false,
             kQueueResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/queues/:queue/depth",
             "queueDepth",
             "queues",
             "Pending messages of a group",
             kDepthQuery,
             "",
             false,
             kDepthResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/queues/:queue/sizes",
             "queueSizes",
             "queues",
             "Retained bytes of each partition",
             {},
             "",
             false,
             kSizesResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/resources/queues/:queue",
             "deleteQueue",
             "queues",
             "Delete a queue with everything in it",
             {},
             "",
             false,
             kQueueDeleteResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/partitions",
             "listPartitions",
             "queues",
             "Busiest partitions",
             kPartitionsQuery,
             "",
             false,
             kPartitionsResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/namespaces",
             "listNamespaces",
             "queues",
             "Statistics by namespace",
             {},
             "",
             false,
             kNamespacesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/tasks",
             "listTasks",
             "queues",
             "Statistics by task",
             {},
             "",
             false,
             kTasksResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/overview",
             "overview",
             "queues",
             "Get totals over all queues",
             {},
             "",
             false,
             kOverviewResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/summary",
             "summary",
             "queues",
             "Poll the backlog and rates of queues and groups",
             kSummaryQuery,
             "",
             false,
             kSummaryResponses,
             {}},
};

}  // namespace queue_routes

std::span<const RouteDoc> queue_docs() {
  return queue_routes::kDocs;
}

}  // namespace queen::api
