// OpenAPI descriptions of the fetch and message browsing routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace read_routes {

using http::Method;

constexpr std::array kFetchResponses = {
    ResponseDoc{200, "One result per entry, in request order.",
                R"({"$ref":"#/components/schemas/FetchResponse"})"},
    ResponseDoc{400, "The body is invalid.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kOffsetsResponses = {
    ResponseDoc{200, "One result per entry, in request order.",
                R"({"$ref":"#/components/schemas/OffsetsResponse"})"},
    ResponseDoc{400, "The body is invalid.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kChangedResponses = {
    ResponseDoc{200, "A page of partitions for each entry.",
                R"({"$ref":"#/components/schemas/ChangedResponse"})"},
    ResponseDoc{400, "The body is invalid.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kMessagesQuery = {
    QueryDoc{"queue", R"({"type":"string"})", "Only messages of this queue."},
    QueryDoc{"partition", R"({"type":"string"})", "Only messages of partitions of this name."},
    QueryDoc{"namespace", R"({"type":"string"})", "Only messages of queues with this label."},
    QueryDoc{"task", R"({"type":"string"})", "Only messages of queues with this label."},
    QueryDoc{"status", R"({"type":"string","enum":["pending","processing","completed","dead_letter"]})",
             "Only messages of this status."},
    QueryDoc{"from", R"({"type":"string","format":"date-time"})", "Inclusive. Defaults to one hour ago."},
    QueryDoc{"to", R"({"type":"string","format":"date-time"})",
             "Its whole minute is included; now when absent."},
    QueryDoc{"limit", R"({"type":"integer","default":200})", "Page size, clamped to between 1 and 1000."},
    QueryDoc{"offset", R"({"type":"integer","default":0})", "Rows to skip."}};
constexpr std::array kMessagesResponses = {
    ResponseDoc{200, "The newest messages first.", R"({"$ref":"#/components/schemas/MessagesResponse"})"}};
constexpr std::array kMessageResponses = {
    ResponseDoc{200, "The message.", R"({"$ref":"#/components/schemas/MessageDetail"})"},
    ResponseDoc{404, "No such message.", R"({"$ref":"#/components/schemas/RouteError"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/fetch",
             "fetch",
             "reads",
             "Read records by offset. Once the response has 128 MiB, or less on a node that is short of "
             "memory, the entries that were not read yet have no records",
             {},
             R"({"$ref":"#/components/schemas/FetchRequest"})",
             true,
             kFetchResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/fetch/offsets",
             "fetchOffsets",
             "reads",
             "Find offsets by time",
             {},
             R"({"$ref":"#/components/schemas/OffsetsRequest"})",
             true,
             kOffsetsResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/partitions/changed",
             "partitionsChanged",
             "reads",
             "List partitions written since an instant",
             {},
             R"({"$ref":"#/components/schemas/ChangedRequest"})",
             true,
             kChangedResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/messages",
             "listMessages",
             "reads",
             "Browse messages",
             kMessagesQuery,
             "",
             false,
             kMessagesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/messages/:partitionId/:transactionId",
             "getMessage",
             "reads",
             "One message with its state in every group",
             {},
             "",
             false,
             kMessageResponses,
             {}},
};

}  // namespace read_routes

std::span<const RouteDoc> read_docs() {
  return read_routes::kDocs;
}

}  // namespace queen::api
