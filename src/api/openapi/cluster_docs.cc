// OpenAPI descriptions of the cluster status and membership routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace cluster_routes {

using http::Method;

constexpr std::string_view kError = R"({"$ref":"#/components/schemas/MembershipError"})";
constexpr QueryDoc kTimeout{"timeoutMs", R"({"type":"integer","minimum":1,"maximum":120000,"default":30000})",
                            "Longest wait for the change, in ms."};
constexpr std::array kGroupQuery = {QueryDoc{"group",
                                             R"({"type":"integer","minimum":0,"maximum":63,"default":0})",
                                             "The Raft group; below QUEEN_RAFT_GROUPS."}};
constexpr std::array kChangeQuery = {kTimeout};
constexpr std::array kPromoteQuery = {
    kTimeout, QueryDoc{"force", R"({"type":"boolean","default":false})",
                       "Promote a learner that is more than QUEEN_RAFT_PROMOTE_MAX_LAG entries behind."}};

constexpr std::array kStatusResponses = {
    ResponseDoc{200, "The state of this node.", R"({"$ref":"#/components/schemas/RaftNode"})"}};
constexpr std::array kMembersResponses = {
    ResponseDoc{200, "The state of every member. One that does not respond within 1.5 s is unreachable.",
                R"({"$ref":"#/components/schemas/RaftMembers"})"}};
constexpr std::array kLivenessResponses = {ResponseDoc{200,
                                                       "The leader's view, as this node last received it.",
                                                       R"({"$ref":"#/components/schemas/RaftLiveness"})"}};
constexpr std::array kMembershipResponses = {ResponseDoc{
    200, "The membership that this node knows.", R"({"$ref":"#/components/schemas/MembershipResponse"})"}};
constexpr std::array kChangeResponses = {
    ResponseDoc{200, "The change is committed.", R"({"$ref":"#/components/schemas/MembershipResponse"})"},
    ResponseDoc{409, "The change was rejected; the code says why. Completed steps remain.", kError},
    ResponseDoc{504, "The change may still complete. Repeating the request is safe.", kError}};

constexpr std::array kDocs = {
    RouteDoc{Method::get,
             "/api/v1/raft/status",
             "getRaftStatus",
             "cluster",
             "Show the state of this node",
             kGroupQuery,
             "",
             false,
             kStatusResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/raft/members",
             "getRaftMembers",
             "cluster",
             "Collect the state of every member",
             kGroupQuery,
             "",
             false,
             kMembersResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/raft/liveness",
             "getRaftLiveness",
             "cluster",
             "Show when the leader last heard from each member",
             kGroupQuery,
             "",
             false,
             kLivenessResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/system/raft/membership",
             "getMembership",
             "cluster",
             "Show the voters and learners",
             kGroupQuery,
             "",
             false,
             kMembershipResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/system/raft/membership/learners",
             "addLearner",
             "cluster",
             "Add a running node as a learner",
             kChangeQuery,
             R"({"$ref":"#/components/schemas/LearnerRequest"})",
             true,
             kChangeResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/system/raft/membership/promote",
             "promoteLearners",
             "cluster",
             "Make learners voters",
             kPromoteQuery,
             R"({"$ref":"#/components/schemas/PromoteRequest"})",
             true,
             kChangeResponses,
             {}},
    RouteDoc{Method::put,
             "/api/v1/system/raft/membership/voters",
             "setVoters",
             "cluster",
             "Promote the listed members and remove all other voters",
             kPromoteQuery,
             R"({"$ref":"#/components/schemas/VotersRequest"})",
             true,
             kChangeResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/system/raft/membership/members/:id",
             "removeMember",
             "cluster",
             "Remove a voter or learner",
             kChangeQuery,
             "",
             false,
             kChangeResponses,
             {}},
};

}  // namespace cluster_routes

std::span<const RouteDoc> cluster_docs() {
  return cluster_routes::kDocs;
}

}  // namespace queen::api
