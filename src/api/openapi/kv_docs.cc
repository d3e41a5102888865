// OpenAPI descriptions of the single-key, KV console and lock routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace kv_routes {

using http::Method;

constexpr std::string_view kErrorSchema = R"({"$ref":"#/components/schemas/KvError"})";
constexpr std::array kWriteErrors = {507};

// Returns the given 200 response followed by the errors common to these routes.
constexpr std::array<ResponseDoc, 6> responses(std::string_view text, std::string_view schema) {
  return {ResponseDoc{200, text, schema},
          ResponseDoc{400, "The request is invalid.", kErrorSchema},
          ResponseDoc{403, "The tenant may not do this.", kErrorSchema},
          ResponseDoc{413, "A key or a value is too large.", kErrorSchema},
          ResponseDoc{500, "Internal broker error.", kErrorSchema},
          ResponseDoc{503, "Unavailable; a write may have taken effect. See Retry-After.", kErrorSchema}};
}
constexpr auto kGetResponses = responses("The row, with its version as the ETag, or found: false.",
                                         R"({"$ref":"#/components/schemas/KvRead"})");
constexpr auto kWriteResponses =
    responses("The result, or the precondition that failed.", R"({"$ref":"#/components/schemas/KvWritten"})");
constexpr auto kNamespacesResponses = responses("Namespaces in byte order, with the rows stored in each.",
                                                R"({"$ref":"#/components/schemas/KvNamespaces"})");
constexpr auto kListResponses =
    responses("A page of rows in byte order of their keys.", R"({"$ref":"#/components/schemas/KvList"})");
constexpr auto kLocksResponses =
    responses("One result for each operation.", R"({"$ref":"#/components/schemas/LocksResponse"})");

constexpr std::array kDocs = {
    RouteDoc{
        Method::get, "/api/v1/kv/:ns/*key", "kvGet", "state", "Read a key", {}, "", false, kGetResponses, {}},
    RouteDoc{Method::put,
             "/api/v1/kv/:ns/*key",
             "kvPut",
             "state",
             "Write a key",
             {},
             R"({"$ref":"#/components/schemas/KvPut"})",
             true,
             kWriteResponses,
             kWriteErrors},
    RouteDoc{Method::del,
             "/api/v1/kv/:ns/*key",
             "kvDelete",
             "state",
             "Delete a key",
             {},
             R"({"$ref":"#/components/schemas/KvDelete"})",
             false,
             kWriteResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/resources/kv/namespaces",
             "kvNamespaces",
             "state",
             "Namespaces of keys",
             {},
             "",
             false,
             kNamespacesResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/resources/kv/list",
             "kvList",
             "state",
             "Page through the keys of a namespace",
             {},
             R"({"$ref":"#/components/schemas/KvListRequest"})",
             true,
             kListResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/locks",
             "locks",
             "state",
             "Acquire, renew, release and inspect locks and semaphores",
             {},
             R"({"$ref":"#/components/schemas/LocksRequest"})",
             true,
             kLocksResponses,
             kWriteErrors},
};

}  // namespace kv_routes

std::span<const RouteDoc> kv_docs() {
  return kv_routes::kDocs;
}

}  // namespace queen::api
