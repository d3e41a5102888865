// OpenAPI description of the KV batch route.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace state_routes {

using http::Method;

constexpr std::array kWriteErrors = {507};
constexpr std::array kKvResponses = {
    ResponseDoc{200, "One result for each operation, or the precondition that failed.",
                R"({"$ref":"#/components/schemas/KvResponse"})"},
    ResponseDoc{400, "An operation is invalid.", R"({"$ref":"#/components/schemas/KvError"})"},
    ResponseDoc{403, "The tenant has no grant or has exceeded its quota, or the namespace is reserved.",
                R"({"$ref":"#/components/schemas/KvError"})"},
    ResponseDoc{413, "A key or a value is too large.", R"({"$ref":"#/components/schemas/KvError"})"},
    ResponseDoc{429, "A tenant or broker rate limit was exceeded.",
                R"({"$ref":"#/components/schemas/KvError"})"},
    ResponseDoc{503, "Unavailable, or paused by an operator; a write may have taken effect. See Retry-After.",
                R"({"$ref":"#/components/schemas/KvError"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/kv",
             "kv",
             "state",
             "Read and write keys, all or nothing",
             {},
             R"({"$ref":"#/components/schemas/KvRequest"})",
             true,
             kKvResponses,
             kWriteErrors},
    RouteDoc{Method::post,
             "/api/v1/system/kv",
             "systemKv",
             "system",
             "Read and write keys, including those of the S3 sink",
             {},
             R"({"$ref":"#/components/schemas/KvRequest"})",
             true,
             kKvResponses,
             kWriteErrors},
};

}  // namespace state_routes

std::span<const RouteDoc> state_docs() {
  return state_routes::kDocs;
}

}  // namespace queen::api
