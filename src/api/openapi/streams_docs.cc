// Streams (api-state.md 5).
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace streams_routes {

using http::Method;

constexpr std::array kGrowing = {507};
constexpr std::array kQueryResponses = {
    ResponseDoc{200, "The query is there, new or known.", R"({"$ref":"#/components/schemas/StreamsQuery"})"},
    ResponseDoc{403, "The tenant may have no more queries.",
                R"({"$ref":"#/components/schemas/StreamsRefusal"})"},
    ResponseDoc{409, "The name is known with another config_hash.",
                R"({"$ref":"#/components/schemas/StreamsRefusal"})"}};
constexpr std::array kStateResponses = {
    ResponseDoc{200, "The rows that match, by key.", R"({"$ref":"#/components/schemas/StreamsState"})"},
    ResponseDoc{404, "No such query or partition.", R"({"$ref":"#/components/schemas/StreamsRefusal"})"}};
constexpr std::array kCycleResponses = {
    ResponseDoc{200, "What was committed, or why nothing was.",
                R"({"anyOf":[{"$ref":"#/components/schemas/StreamsCycle"},)"
                R"({"$ref":"#/components/schemas/StreamsRefusal"}]})"},
    ResponseDoc{404, "No such query or partition.", R"({"$ref":"#/components/schemas/StreamsRefusal"})"}};
constexpr ResponseDoc kNoQuery{404, "No such query.", R"({"$ref":"#/components/schemas/StreamsRefusal"})"};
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
             kGrowing},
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
             kGrowing},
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
