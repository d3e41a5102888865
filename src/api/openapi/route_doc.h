// The OpenAPI description of a route. The routes themselves are listed in api/routes.cc.
#pragma once

#include <array>
#include <span>
#include <string_view>

#include "http/server.h"

namespace queen::api {

// A query parameter. `schema` is JSON text.
struct QueryDoc {
  std::string_view name, schema, text;
  bool required = false;
};
// A route-specific response. `schema` is JSON text, or empty if there is no JSON body.
struct ResponseDoc {
  int status = 200;
  std::string_view text, schema;
  std::string_view binary_type{};  // media type of a binary alternative, or of the only body
};
struct RouteDoc {
  http::Method method = http::Method::get;
  std::string_view pattern;  // as in the route table
  std::string_view id, tag, summary;
  std::span<const QueryDoc> query;
  std::string_view body;  // JSON schema of the request body; empty if there is none
  bool body_required = true;
  std::span<const ResponseDoc> responses;
  // Standard error statuses in addition to those of every route (400, 401, 403, 413, 500, 503).
  std::span<const int> errors;
  std::string_view binary_type{};  // media type of a binary alternative to the request body
};

// The parameters of the two lists of queues, of which only the first has `stats`, and of the two views of
// one.
inline constexpr std::array kQueueListQuery = {
    QueryDoc{"search", R"({"type":"string"})", "Only queues whose name contains this, in any case."},
    QueryDoc{"limit", R"({"type":"integer","minimum":1})", "Maximum queues. Defaults to all."},
    QueryDoc{"offset", R"({"type":"integer","minimum":0,"default":0})", "Queues to skip."},
    QueryDoc{"includePartitions", R"({"type":"boolean","default":true})", "false omits `partitions`."},
    QueryDoc{"stats", R"({"type":"string"})", "lanes: the cheap form, without message counts."}};
inline constexpr std::array kQueueViewQuery = {QueryDoc{
    "includePartitions", R"({"type":"boolean","default":true})", "false leaves `partitions` empty."}};

// Descriptions by resource. Each route appears in exactly one list.
std::span<const RouteDoc> message_docs();
std::span<const RouteDoc> read_docs();
std::span<const RouteDoc> group_docs();
std::span<const RouteDoc> queue_docs();
std::span<const RouteDoc> dead_letter_docs();
std::span<const RouteDoc> state_docs();
std::span<const RouteDoc> timer_docs();
std::span<const RouteDoc> operator_docs();
std::span<const RouteDoc> ephemeral_docs();
std::span<const RouteDoc> kv_docs();
std::span<const RouteDoc> streams_docs();
std::span<const RouteDoc> analytics_docs();
std::span<const RouteDoc> cluster_docs();
std::span<const RouteDoc> backup_docs();
std::span<const RouteDoc> lake_docs();

}  // namespace queen::api
