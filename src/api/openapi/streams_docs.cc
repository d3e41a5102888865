// OpenAPI descriptions of the streams routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace streams_routes {

using http::Method;

constexpr std::array kWriteErrors = {507};
constexpr std::array kQueryResponses = {
    ResponseDoc{200, "The new or existing query.", R"({"$ref":"#/components/schemas/StreamsQuery"})"},
    ResponseDoc{403, "The tenant has reached its query limit.",
                R"({"$ref":"#/components/schemas/StreamsError"})"},
    ResponseDoc{409, "The query exists with a different config_hash.",
                R"({"$ref":"#/components/schemas/StreamsError"})"}};
constexpr std::array kStateResponses = {
    ResponseDoc{200, "The rows that match, by key.", R"({"$ref":"#/components/schemas/StreamsState"})"},
    ResponseDoc{404, "No such query or partition.", R"({"$ref":"#/components/schemas/StreamsError"})"}};
constexpr std::array kCycleResponses = {
    ResponseDoc{200, "The committed results, or the reason for the rollback.",
                R"({"anyOf":[{"$ref":"#/components/schemas/StreamsCycle"},)"
                R"({"$ref":"#/components/schemas/StreamsError"}]})"},
    ResponseDoc{404, "No such query or partition.", R"({"$ref":"#/components/schemas/StreamsError"})"}};
constexpr ResponseDoc kNoQuery{404, "No such query.", R"({"$ref":"#/components/schemas/StreamsError"})"};
constexpr std::array kPartitionsResponses = {
    ResponseDoc{200, "One page, by partition id.", R"({"$ref":"#/components/schemas/StreamsPartitions"})"},
    kNoQuery};
constexpr std::array kClaimResponses = {
    ResponseDoc{200, "The status of each partition.", R"({"$ref":"#/components/schemas/StreamsClaim"})"},
    kNoQuery};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/streams/v1/queries",
             "registerStreamsQuery",
             "streams",
             "Register a query, or find it by its name",
             {},
             R"({"$ref":"#/components/schemas/StreamsQueryRequest"})",
             true,
             kQueryResponses,
             kWriteErrors},
    RouteDoc{Method::post,
             "/streams/v1/state/get",
             "getStreamsState",
             "streams",
             "Read a query's state of one partition (linearizable)",
             {},
             R"({"$ref":"#/components/schemas/StreamsStateRequest"})",
             true,
             kStateResponses,
             {}},
    RouteDoc{Method::post,
             "/streams/v1/cycle",
             "commitStreamsCycle",
             "streams",
             "Commit state, sink pushes and the ack of the source, all or nothing",
             {},
             R"({"$ref":"#/components/schemas/StreamsCycleRequest"})",
             true,
             kCycleResponses,
             kWriteErrors},
    RouteDoc{Method::post,
             "/streams/v1/state/partitions",
             "listStreamsPartitions",
             "streams",
             "List the partitions in which a query has state",
             {},
             R"({"$ref":"#/components/schemas/StreamsPartitionsRequest"})",
             true,
             kPartitionsResponses,
             {}},
    RouteDoc{Method::post,
             "/streams/v1/claim",
             "claimStreamsPartitions",
             "streams",
             "Lease idle partitions to close their windows",
             {},
             R"({"$ref":"#/components/schemas/StreamsClaimRequest"})",
             true,
             kClaimResponses,
             {}},
};

}  // namespace streams_routes

std::span<const RouteDoc> streams_docs() {
  return streams_routes::kDocs;
}

}  // namespace queen::api
