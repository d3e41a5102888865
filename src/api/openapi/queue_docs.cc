// Queues and the figures of the dashboard (api-messaging.md 10).
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace queue_routes {

using http::Method;

constexpr std::array kConfigureResponses = {
    ResponseDoc{200, "The queue as it is now.", R"({"$ref":"#/components/schemas/ConfigureAnswer"})"},
    ResponseDoc{400, "A field is refused.", R"({"$ref":"#/components/schemas/Refusal"})"}};
constexpr std::array kQueuesQuery = {
    QueryDoc{"stats", R"({"type":"string"})", "lanes: the cheap form, without message counts."}};
constexpr std::array kQueuesResponses = {
    ResponseDoc{200, "The newest queue first.", R"({"$ref":"#/components/schemas/QueuesAnswer"})"}};
constexpr ResponseDoc kNoQueue{404, "No such queue.", R"({"$ref":"#/components/schemas/Refusal"})"};
constexpr std::array kQueueResponses = {
    ResponseDoc{200, "The queue with its partitions.", R"({"$ref":"#/components/schemas/QueueDetail"})"},
    kNoQueue};
constexpr std::array kDepthQuery = {
    QueryDoc{"group", R"({"type":"string"})", "Absent: the worst named group."}};
constexpr std::array kDepthResponses = {
    ResponseDoc{200, "What is pending for the group.", R"({"$ref":"#/components/schemas/DepthAnswer"})"},
    kNoQueue};
constexpr std::array kSizesResponses = {
    ResponseDoc{200, "Retained bytes by partition.", R"({"$ref":"#/components/schemas/SizesAnswer"})"},
    kNoQueue};
constexpr std::array kQueueDeleteResponses = {
    ResponseDoc{200, "The queue is gone.", R"({"$ref":"#/components/schemas/QueueDeleteAnswer"})"}};
constexpr std::array kPartitionsQuery = {
    QueryDoc{"queue", R"({"type":"string"})", "Partitions of this queue alone."},
    QueryDoc{"limit", R"({"type":"integer","default":610})", "Rows, used within 1 and 5000."}};
constexpr std::array kPartitionsResponses = {
    ResponseDoc{200, "The partitions with most pending messages first.",
                R"({"$ref":"#/components/schemas/PartitionsAnswer"})"},
    kNoQueue};
constexpr std::array kNamespacesResponses = {
    ResponseDoc{200, "Figures by label.", R"({"$ref":"#/components/schemas/NamespacesAnswer"})"}};
constexpr std::array kTasksResponses = {
    ResponseDoc{200, "Figures by label.", R"({"$ref":"#/components/schemas/TasksAnswer"})"}};
constexpr std::array kOverviewResponses = {
    ResponseDoc{200, "Figures of everything.", R"({"$ref":"#/components/schemas/OverviewAnswer"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/configure",
             "configure",
             "queues",
             "Make or change a queue",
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
             kQueuesQuery,
             "",
             false,
             kQueuesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/queues/:queue",
             "getQueue",
             "queues",
             "One queue",
             {},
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
             "Figures by namespace",
             {},
             "",
             false,
             kNamespacesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/tasks",
             "listTasks",
             "queues",
             "Figures by task",
             {},
             "",
             false,
             kTasksResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/overview",
             "overview",
             "queues",
             "Figures of everything",
             {},
             "",
             false,
             kOverviewResponses,
             {}},
};

}  // namespace queue_routes

std::span<const RouteDoc> queue_docs() {
  return queue_routes::kDocs;
}

}  // namespace queen::api
