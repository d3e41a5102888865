// OpenAPI descriptions of the dead-letter and trace routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace dead_letter_routes {

using http::Method;

constexpr std::array kWriteErrors = {507};
constexpr QueryDoc kLimit{"limit", R"({"type":"integer","default":100})",
                          "Page size, clamped to between 1 and 1000."};
constexpr QueryDoc kOffset{"offset", R"({"type":"integer","default":0})", "Rows to skip."};
constexpr std::array kListQuery = {
    QueryDoc{"queue", R"({"type":"string"})", "Only dead letters of this queue."},
    QueryDoc{"consumerGroup", R"({"type":"string"})", "Only this consumer group."},
    QueryDoc{"partition", R"({"type":"string"})", "Only from partitions with this name."},
    QueryDoc{"signature", R"({"type":"string"})", "Only errors with this text of `dlq-signatures`."},
    QueryDoc{"from", R"({"type":"string","format":"date-time"})", "Failed at or after this time."},
    QueryDoc{"to", R"({"type":"string","format":"date-time"})", "Failed at or before this time."},
    kLimit,
    kOffset};
constexpr std::array kListResponses = {
    ResponseDoc{200, "One page, newest first.", R"({"$ref":"#/components/schemas/DeadLettersResponse"})"}};
constexpr std::array kPurgeQuery = {
    QueryDoc{"queue", R"({"type":"string"})", "Dead letters of this queue.", true},
    QueryDoc{"consumerGroup", R"({"type":"string"})", "Only this consumer group."}};
constexpr std::array kPurgeResponses = {
    ResponseDoc{200, "The number of dead letters deleted.",
                R"({"$ref":"#/components/schemas/DeadLettersPurged"})"},
    ResponseDoc{400, "The queue parameter is missing.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kReplayResponses = {
    ResponseDoc{200, "The message was appended to the partition, or was a duplicate.",
                R"({"$ref":"#/components/schemas/ReplayResponse"})"},
    ResponseDoc{400, "An override is invalid.", R"({"$ref":"#/components/schemas/RouteError"})"},
    ResponseDoc{404, "No such dead letter.", R"({"$ref":"#/components/schemas/RouteError"})"},
    ResponseDoc{409, "The broker rejected the replay.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kDeleteResponses = {
    ResponseDoc{200, "The number of dead letters deleted.",
                R"({"$ref":"#/components/schemas/MessageDeleted"})"},
    ResponseDoc{404, "No dead letter of that message.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kTraceResponses = {
    ResponseDoc{201, "The event is stored.", R"({"$ref":"#/components/schemas/TraceStored"})"},
    ResponseDoc{400, "A field is invalid.", R"({"$ref":"#/components/schemas/RouteError"})"},
    ResponseDoc{404, "No such partition.", R"({"$ref":"#/components/schemas/RouteError"})"}};
constexpr std::array kTracesQuery = {
    QueryDoc{"limit", R"({"type":"integer","default":200})", "Page size, clamped to between 1 and 1000."},
    kOffset};
constexpr std::array kNamesQuery = {kLimit, kOffset};
constexpr std::array kTracesResponses = {
    ResponseDoc{200, "One page, newest first.", R"({"$ref":"#/components/schemas/TracesResponse"})"}};
constexpr std::array kNamesResponses = {
    ResponseDoc{200, "The list, sorted by name.", R"({"$ref":"#/components/schemas/TraceNamesResponse"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::get,
             "/api/v1/dlq",
             "listDeadLetters",
             "dead letters",
             "List dead letters",
             kListQuery,
             "",
             false,
             kListResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/dlq",
             "purgeDeadLetters",
             "dead letters",
             "Delete a queue's dead letters",
             kPurgeQuery,
             "",
             false,
             kPurgeResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/dlq/:id/replay",
             "replayDeadLetter",
             "dead letters",
             "Replay a dead letter",
             {},
             R"({"$ref":"#/components/schemas/ReplayRequest"})",
             false,
             kReplayResponses,
             kWriteErrors},
    RouteDoc{Method::post,
             "/api/v1/messages/:partitionId/:transactionId/retry",
             "retryMessage",
             "dead letters",
             "Replay a dead letter",
             {},
             R"({"$ref":"#/components/schemas/ReplayRequest"})",
             false,
             kReplayResponses,
             kWriteErrors},
    RouteDoc{Method::del,
             "/api/v1/messages/:partitionId/:transactionId",
             "deleteMessage",
             "dead letters",
             "Delete the dead letters of a message",
             {},
             "",
             false,
             kDeleteResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/traces",
             "postTrace",
             "traces",
             "Store a trace event",
             {},
             R"({"$ref":"#/components/schemas/TraceRequest"})",
             true,
             kTraceResponses,
             kWriteErrors},
    RouteDoc{Method::get,
             "/api/v1/traces/:partitionId/:transactionId",
             "tracesOfMessage",
             "traces",
             "Trace events of a message",
             kTracesQuery,
             "",
             false,
             kTracesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/traces/by-name/:name",
             "tracesByName",
             "traces",
             "Trace events of a name",
             kTracesQuery,
             "",
             false,
             kTracesResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/traces/names",
             "traceNames",
             "traces",
             "Names of trace events",
             kNamesQuery,
             "",
             false,
             kNamesResponses,
             {}},
};

}  // namespace dead_letter_routes

std::span<const RouteDoc> dead_letter_docs() {
  return dead_letter_routes::kDocs;
}

}  // namespace queen::api
