// OpenAPI descriptions of the ephemeral queue routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace ephemeral_routes {

using http::Method;

constexpr std::array kLimited = {429};
constexpr std::array kPopQuery = {
    QueryDoc{"queue", R"({"type":"string","minLength":1,"maxLength":512})", "The queue.", true},
    QueryDoc{"partition", R"({"type":"string","minLength":1,"maxLength":512})",
             "Only this partition. Defaults to all partitions, in name order."},
    QueryDoc{"group", R"({"type":"string","maxLength":512})",
             "The consumer group. Pops without a group share one cursor."},
    QueryDoc{"batch", R"({"type":"integer","default":1})",
             "Maximum messages, clamped to between 1 and 10,000."},
    QueryDoc{"wait", R"({"type":"boolean","default":false})", "Wait for a message."},
    QueryDoc{"timeout", R"({"type":"integer"})", "Longest wait in ms, clamped to between 0 and 300,000."},
    QueryDoc{"commitOnDelivery", R"({"type":"boolean","default":false})",
             "Acknowledge messages on delivery, without a lease."},
    QueryDoc{"autoAck", R"({"type":"boolean","default":false})", "Legacy alias of commitOnDelivery."}};
constexpr std::array kDepthQuery = {
    QueryDoc{"group", R"({"type":"string"})", "The group whose pending messages are counted."}};
constexpr std::array kPushResponses = {
    ResponseDoc{201, "All messages were accepted.", R"({"$ref":"#/components/schemas/EphemeralPushed"})"}};
constexpr std::array kPopResponses = {ResponseDoc{200, "The messages; an empty list when there are none.",
                                                  R"({"$ref":"#/components/schemas/EphemeralMessages"})"}};
constexpr std::array kAckResponses = {ResponseDoc{200, "The outcome of each acknowledgment.",
                                                  R"({"$ref":"#/components/schemas/EphemeralAcked"})"}};
constexpr std::array kConfigureResponses = {ResponseDoc{
    201, "The declaration as stored.", R"({"$ref":"#/components/schemas/EphemeralDeclaration"})"}};
constexpr std::array kResetResponses = {
    ResponseDoc{200, "The number of messages dropped.", R"({"$ref":"#/components/schemas/EphemeralReset"})"}};
constexpr std::array kDeleteResponses = {ResponseDoc{200, "Whether the queue existed and was declared.",
                                                     R"({"$ref":"#/components/schemas/EphemeralDeleted"})"}};
constexpr std::array kQueuesResponses = {
    ResponseDoc{200, "The list, sorted by name.", R"({"$ref":"#/components/schemas/EphemeralQueues"})"}};
constexpr std::array kDepthResponses = {
    ResponseDoc{200, "Messages of the queue on this node.",
                R"({"$ref":"#/components/schemas/EphemeralDepth"})"},
    ResponseDoc{404, "No such queue.", R"({"$ref":"#/components/schemas/Error"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/ephemeral/push",
             "ephemeralPush",
             "in-memory queues",
             "Push into an in-memory queue",
             {},
             R"({"$ref":"#/components/schemas/EphemeralPush"})",
             true,
             kPushResponses,
             kLimited},
    RouteDoc{Method::get,
             "/api/v1/ephemeral/pop",
             "ephemeralPop",
             "in-memory queues",
             "Pop messages from an in-memory queue",
             kPopQuery,
             "",
             false,
             kPopResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/ephemeral/ack",
             "ephemeralAck",
             "in-memory queues",
             "Acknowledge messages of an in-memory queue",
             {},
             R"({"$ref":"#/components/schemas/EphemeralAcks"})",
             true,
             kAckResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/ephemeral/configure",
             "ephemeralConfigure",
             "in-memory queues",
             "Declare an in-memory queue",
             {},
             R"({"$ref":"#/components/schemas/EphemeralConfigure"})",
             true,
             kConfigureResponses,
             kLimited},
    RouteDoc{Method::post,
             "/api/v1/ephemeral/reset",
             "ephemeralReset",
             "in-memory queues",
             "Drop all messages of an in-memory queue",
             {},
             R"({"$ref":"#/components/schemas/EphemeralQueue"})",
             true,
             kResetResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/ephemeral/queue/:queue",
             "ephemeralDelete",
             "in-memory queues",
             "Delete an in-memory queue and its declaration",
             {},
             "",
             false,
             kDeleteResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/ephemeral/queues",
             "ephemeralQueues",
             "in-memory queues",
             "List in-memory queues",
             {},
             "",
             false,
             kQueuesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/ephemeral/queues/:queue/depth",
             "ephemeralDepth",
             "in-memory queues",
             "Show how much an in-memory queue holds",
             kDepthQuery,
             "",
             false,
             kDepthResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/ephemeral/_adopt",
             "ephemeralAdopt",
             "in-memory queues",
             "Always 403: nodes use the peer port",
             {},
             "",
             false,
             {},
             {}},
    RouteDoc{Method::post,
             "/api/v1/ephemeral/_leaving",
             "ephemeralLeaving",
             "in-memory queues",
             "Always 403: nodes use the peer port",
             {},
             "",
             false,
             {},
             {}},
    RouteDoc{Method::get,
             "/api/v1/ephemeral/_ready",
             "ephemeralReady",
             "in-memory queues",
             "Always 403: nodes use the peer port",
             {},
             "",
             false,
             {},
             {}},
};

}  // namespace ephemeral_routes

std::span<const RouteDoc> ephemeral_docs() {
  return ephemeral_routes::kDocs;
}

}  // namespace queen::api
