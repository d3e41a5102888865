#include "http/detail/error_responses.h"

#include <fmt/format.h>

#include "base/text.h"

namespace queen::http::detail {
namespace {

Response error_with_body(int status, std::string body) {
  Response response;
  response.status = status;
  response.body = std::move(body);
  return response;
}

Response port_is_full(std::string_view code, const ServerSettings& settings, std::string_view remedy) {
  Response response = error_with_body(
      429, fmt::format(R"({{"error":"this port is near its limit of {} connections{}","code":"{}"}})",
                       settings.connections_max, remedy, code));
  response.headers.emplace_back("Retry-After", "2");
  return response;
}

}  // namespace

Response plain_text_response(int status, std::string text) {
  Response response = error_with_body(status, std::move(text));
  response.content_type = "text/plain; charset=utf-8";
  return response;
}

Response body_budget_exhausted(const ServerSettings& settings) {
  const std::string error = fmt::format(
      "request bodies fill QUEEN_HTTP_BODY_BUDGET_MB ({} bytes); retry later", settings.body_budget_bytes);
  Response response = error_with_body(429, fmt::format(R"({{"error":"{}","code":"overloaded"}})", error));
  response.headers.emplace_back("Retry-After", "2");
  return response;
}

Response body_timed_out(std::int64_t bytes_per_s) {
  const std::string error = fmt::format("the body arrived slower than {} bytes a second; retry", bytes_per_s);
  return error_with_body(408, fmt::format(R"({{"error":"{}","code":"request_timeout"}})", error));
}

Response tenant_has_its_connections(const ServerSettings& settings) {
  return port_is_full("rate_limited", settings, ", and the tenant has its share; use fewer connections");
}

Response no_room_without_login(const ServerSettings& settings) {
  return port_is_full("overloaded", settings, ", and the request was slow to arrive; retry");
}

Response dropped_response() {
  return error_with_body(500, R"({"error":"the request was dropped without a response","code":"internal"})");
}

Response not_ready_response() {
  return error_with_body(503, R"({"error":"starting","code":"starting"})");
}

Response not_found_response(std::string_view path) {
  return error_with_body(404, fmt::format(R"({{"code":"no_such_route","error":"not found","path":{}}})",
                                          json_string(to_valid_utf8(path))));
}

}  // namespace queen::http::detail
