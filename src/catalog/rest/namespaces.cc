// The catalog's configuration, its namespace and its errors.
#include <array>

#include "api/common/names.h"
#include "catalog/rest/rest.h"
#include "json/writer.h"

namespace queen::catalog {
namespace {

// Clients do not call what is not listed.
constexpr std::array kEndpoints = {"GET /v1/{prefix}/namespaces",
                                   "GET /v1/{prefix}/namespaces/{namespace}",
                                   "HEAD /v1/{prefix}/namespaces/{namespace}",
                                   "GET /v1/{prefix}/namespaces/{namespace}/tables",
                                   "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
                                   "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
                                   "POST /v1/{prefix}/namespaces/{namespace}/tables/{table}/metrics"};

bool has_namespace(const LakeRequest& request) {
  return request.lake && has_tables(request.lake->settings());
}

// These are defaults and not part of a table's configuration, so that a client that reaches the bucket at
// another address can override them. Java and PyIceberg have different names for two of them.
std::string client_defaults(const sink::UnitSettings& settings) {
  JsonObject out;
  out.text("s3.endpoint", settings.endpoint).text("client.region", settings.region);
  out.text("s3.region", settings.region).text("s3.path-style-access", settings.path_style ? "true" : "false");
  return out.text("s3.force-virtual-addressing", settings.path_style ? "false" : "true").str();
}

}  // namespace

http::Response iceberg_error(int status, std::string_view type, std::string_view message) {
  JsonObject error;
  error.text("message", to_valid_utf8(message)).text("type", type).add("code", status);
  http::Response response = api::json_response(status, JsonObject().raw("error", error.str()).str());
  if (status == 503) response.headers.emplace_back("Retry-After", "1");
  return response;
}

std::optional<http::Response> check_namespace(const LakeRequest& request, std::string_view name,
                                              std::string_view type) {
  if (name != kNamespace)
    return iceberg_error(404, type,
                         fmt::format("the namespace {} does not exist; tables are in the namespace {}",
                                     api::quoted_excerpt(name), kNamespace));
  if (has_namespace(request)) return std::nullopt;
  return iceberg_error(
      404, type,
      "no S3 sink writes Iceberg tables for these queues; set QUEEN_S3_TABLE=iceberg, or the "
      "field table of the tenant's sink");
}

void get_config(LakeRequest request) {
  std::string text;
  JsonWriter out(text);
  out.open('{')
      .name("defaults")
      .raw(has_namespace(request) ? client_defaults(request.lake->settings()) : "{}");
  out.name("overrides").raw("{}").name("endpoints").open('[');
  for (const char* endpoint : kEndpoints) out.text(endpoint);
  out.close(']').close('}');
  request.send(api::json_response(200, std::move(text)));
}

void list_namespaces(LakeRequest request) {
  const std::string parent = request.http().query_value("parent").value_or("");
  if (auto missing = parent.empty() ? std::nullopt : check_namespace(request, parent))
    return request.send(*std::move(missing));
  const std::string list =
      parent.empty() && has_namespace(request) ? fmt::format(R"([["{}"]])", kNamespace) : "[]";
  request.send(
      api::json_response(200, JsonObject().raw("namespaces", list).raw("next-page-token", "null").str()));
}

void load_namespace(LakeRequest request) {
  if (auto missing = check_namespace(request, request.http().params.at(0)))
    return request.send(*std::move(missing));
  if (request.http().method == http::Method::head) return request.send(api::json_response(204, ""));
  request.send(
      api::json_response(200, fmt::format(R"({{"namespace":["{}"],"properties":{{}}}})", kNamespace)));
}

// Engines report every scan, and log a warning if that fails. The reports are discarded.
void accept_metrics(LakeRequest request) {
  request.send(api::json_response(204, ""));
}

void reject_operation(LakeRequest request) {
  const bool wants_token = request.http().params.at(0) == "oauth/tokens";
  request.send(iceberg_error(
      406, "UnsupportedOperationException",
      wants_token
          ? "this catalog issues no tokens; give the client a Queen token or API key as its bearer token"
          : "this catalog is read-only: it lists and loads tables. To add rows, push to the queue; "
            "to add columns, use PUT /api/v1/lake/queues/:queue/columns"));
}

}  // namespace queen::catalog
