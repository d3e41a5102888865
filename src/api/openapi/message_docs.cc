// OpenAPI descriptions of the push, pop, ack, lease and transaction routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace message_routes {

using http::Method;

constexpr std::array kWriteErrors = {429, 507};

#define QUEEN_POP_QUERY                                                                                     \
  QueryDoc{"batch", R"({"type":"integer","default":200})",                                                  \
           "Maximum messages across all partitions. Values below 1 are treated as 1."},                     \
      QueryDoc{"wait", R"({"type":"boolean","default":false})", "Long poll: hold the request."},            \
      QueryDoc{"timeout", R"({"type":"integer","default":30000})",                                          \
               "Milliseconds, clamped to between 1 and 60000; the deadline of the request."},               \
      QueryDoc{"consumerGroup", R"({"type":"string"})", "Absent or empty selects queue mode."},             \
      QueryDoc{"leaseSeconds", R"({"type":"integer","default":0})",                                         \
               "Lease duration. 0 uses each queue's leaseTime."},                                           \
      QueryDoc{"commitOnDelivery", R"({"type":"boolean","default":false})",                                 \
               "Acknowledge messages on delivery, without a lease."},                                       \
      QueryDoc{"autoAck", R"({"type":"boolean","default":false})", "Legacy alias of commitOnDelivery."},    \
      QueryDoc{"subscriptionMode", R"({"type":"string"})",                                                  \
               "Where a new consumer group starts: new or all."},                                           \
      QueryDoc{"subscriptionFrom", R"({"type":"string"})", "now or an ISO instant; wins over the mode."},   \
      QueryDoc{"frames", R"({"type":"boolean","default":false})", "Return messages in the binary format."}, \
      QueryDoc{"conflation", R"({"type":"boolean"})", "Deliver only the newest message of each partition."}
constexpr std::array kPinnedQuery = {QUEEN_POP_QUERY};
constexpr std::array kDiscoveryQuery = {
    QUEEN_POP_QUERY,
    QueryDoc{"namespace", R"({"type":"string"})",
             "Label that the queues must have; this or task is required."},
    QueryDoc{"task", R"({"type":"string"})",
             "Label that the queues must have; this or namespace is required."},
    QueryDoc{"partitions", R"({"type":"integer","default":1})", "Partitions to claim at most, 1 to 64."}};
constexpr std::array kQueueQuery = {
    QUEEN_POP_QUERY,
    QueryDoc{"partitions", R"({"type":"integer","default":1})", "Partitions to claim at most, 1 to 64."},
    QueryDoc{"autopilot", R"({"type":"boolean","default":false})",
             "The broker picks batch and partitions, whichever is not sent."}};
#undef QUEEN_POP_QUERY

constexpr std::array kPopResponses = {
    ResponseDoc{200, "Messages, under one lease.", R"({"$ref":"#/components/schemas/PopResponse"})",
                "application/x-queen-pop"},
    ResponseDoc{204, "Nothing is available.", ""},
    ResponseDoc{400, "A parameter is invalid.", R"({"$ref":"#/components/schemas/PopError"})"}};
constexpr std::array kPushResponses = {
    ResponseDoc{201, "One result for each item, in request order, or the totals.",
                R"({"anyOf":[{"type":"array","items":{"$ref":"#/components/schemas/PushResult"}},)"
                R"({"$ref":"#/components/schemas/PushCounts"}]})"}};
constexpr std::array kAckResponses = {
    ResponseDoc{200, "One result for each acknowledgment, in request order, or the totals.",
                R"({"anyOf":[{"type":"array","items":{"$ref":"#/components/schemas/AckResult"}},)"
                R"({"$ref":"#/components/schemas/AckCounts"}]})"}};
constexpr std::array kExtendResponses = {ResponseDoc{200, "How many leases were extended, and until when.",
                                                     R"({"$ref":"#/components/schemas/ExtendResponse"})"}};
constexpr std::array kTransactionResponses = {
    ResponseDoc{200, "Committed, or rolled back for the reason that is named.",
                R"({"$ref":"#/components/schemas/TransactionResponse"})"},
    ResponseDoc{400, "The body is invalid.", R"({"anyOf":[{"$ref":"#/components/schemas/TransactionResponse"},
{"$ref":"#/components/schemas/Error"}]})"},
    ResponseDoc{
        413, "A name, a key or a value is too large.",
        R"({"anyOf":[{"$ref":"#/components/schemas/TransactionResponse"},{"$ref":"#/components/schemas/Error"}]})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/push",
             "push",
             "messages",
             "Store messages",
             {},
             R"({"$ref":"#/components/schemas/PushRequest"})",
             true,
             kPushResponses,
             kWriteErrors,
             "application/x-queen-push"},
    RouteDoc{Method::get,
             "/api/v1/pop/queue/:queue",
             "popQueue",
             "messages",
             "Claim messages from any ready partitions of a queue",
             kQueueQuery,
             "",
             false,
             kPopResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/pop/queue/:queue/partition/:partition",
             "popPartition",
             "messages",
             "Claim messages of one partition",
             kPinnedQuery,
             "",
             false,
             kPopResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/pop",
             "popDiscovery",
             "messages",
             "Claim messages from all queues that have the labels",
             kDiscoveryQuery,
             "",
             false,
             kPopResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/ack",
             "ack",
             "messages",
             "Acknowledge messages",
             {},
             R"({"$ref":"#/components/schemas/AckRequest"})",
             true,
             kAckResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/ack/batch",
             "ackBatch",
             "messages",
             "Acknowledge messages",
             {},
             R"({"$ref":"#/components/schemas/AckRequest"})",
             true,
             kAckResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/lease/:leaseId/extend",
             "extendLease",
             "messages",
             "Extend every live lease of a pop",
             {},
             R"({"$ref":"#/components/schemas/ExtendRequest"})",
             false,
             kExtendResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/transaction",
             "transaction",
             "messages",
             "Acknowledge, push, set positions and write keys: all or nothing",
             {},
             R"({"$ref":"#/components/schemas/TransactionRequest"})",
             true,
             kTransactionResponses,
             kWriteErrors,
             "application/x-queen-push"},
};

}  // namespace message_routes

std::span<const RouteDoc> message_docs() {
  return message_routes::kDocs;
}

}  // namespace queen::api
