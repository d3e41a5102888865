// OpenAPI descriptions of the consumer group routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace group_routes {

using http::Method;

constexpr std::array kListResponses = {
    ResponseDoc{200, "One row for each group and queue.",
                R"({"type":"array","items":{"$ref":"#/components/schemas/ConsumerGroup"}})"}};
constexpr std::array kGroupResponses = {
    ResponseDoc{200, "The group's partitions by queue.",
                R"({"$ref":"#/components/schemas/ConsumerGroupDetail"})"},
    ResponseDoc{404, "The group has no cursor.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kLaggingQuery = {
    QueryDoc{"minLagSeconds", R"({"type":"integer","default":3600})", "Cursors that lag by more than this."}};
constexpr std::array kLaggingResponses = {
    ResponseDoc{200, "The largest lag first.",
                R"({"type":"array","items":{"$ref":"#/components/schemas/LaggingCursor"}})"}};
constexpr std::array kPositionsResponses = {ResponseDoc{
    200, "One result per entry, in request order.", R"({"$ref":"#/components/schemas/PositionsResponse"})"}};
constexpr std::array kSeekResponses = {
    ResponseDoc{200, "The cursors moved.", R"({"$ref":"#/components/schemas/SeekResponse"})"},
    ResponseDoc{400, "Neither toEnd nor a timestamp.",
                R"({"anyOf":[{"$ref":"#/components/schemas/RouteError"},
{"$ref":"#/components/schemas/Error"}]})"},
    ResponseDoc{404, "No such queue or partition.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kSubscriptionResponses = {
    ResponseDoc{200, "The policy is stored.", R"({"$ref":"#/components/schemas/SubscriptionResponse"})"}};
constexpr std::array kDeleteQuery = {
    QueryDoc{"deleteMetadata", R"({"type":"boolean","default":true})", "false keeps the registration."}};
constexpr std::array kDeleteResponses = {ResponseDoc{
    200, "The group's cursors were deleted.", R"({"$ref":"#/components/schemas/GroupDeleteResponse"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::get,
             "/api/v1/consumer-groups",
             "listGroups",
             "consumer groups",
             "List groups",
             {},
             "",
             false,
             kListResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/consumer-groups/lagging",
             "laggingGroups",
             "consumer groups",
             "Cursors that lag behind",
             kLaggingQuery,
             "",
             false,
             kLaggingResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/consumer-groups/:group",
             "getGroup",
             "consumer groups",
             "A group's cursors",
             {},
             "",
             false,
             kGroupResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/consumer-groups/positions",
             "positions",
             "consumer groups",
             "Get a group's positions",
             {},
             R"({"$ref":"#/components/schemas/PositionsRequest"})",
             true,
             kPositionsResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/consumer-groups/:group/queues/:queue/seek",
             "seekQueue",
             "consumer groups",
             "Move a group in every partition of a queue",
             {},
             R"({"$ref":"#/components/schemas/SeekRequest"})",
             false,
             kSeekResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/seek",
             "seekPartition",
             "consumer groups",
             "Move a group in one partition",
             {},
             R"({"$ref":"#/components/schemas/SeekRequest"})",
             false,
             kSeekResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/consumer-groups/:group/subscription",
             "setSubscription",
             "consumer groups",
             "Set the start time for partitions without a cursor",
             {},
             R"({"$ref":"#/components/schemas/SubscriptionRequest"})",
             true,
             kSubscriptionResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/consumer-groups/:group",
             "deleteGroup",
             "consumer groups",
             "Delete a group on every queue",
             kDeleteQuery,
             "",
             false,
             kDeleteResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/consumer-groups/:group/queues/:queue",
             "deleteGroupOnQueue",
             "consumer groups",
             "Delete a group on one queue",
             kDeleteQuery,
             "",
             false,
             kDeleteResponses,
             {}},
};

}  // namespace group_routes

std::span<const RouteDoc> group_docs() {
  return group_routes::kDocs;
}

}  // namespace queen::api
