#include "http/detail/error_responses.h"

#include <fmt/format.h>

#include "base/text.h"

namespace queen::http::detail {

Response plain_text_response(int status, std::string text) {
  Response response;
  response.status = status;
  response.content_type = "text/plain; charset=utf-8";
  response.body = std::move(text);
  return response;
}

Response body_budget_exhausted(const ServerSettings& settings) {
  Response response;
  response.status = 429;
  response.headers.emplace_back("Retry-After", "2");
  response.body =
      fmt::format(R"({{"error":"{}","code":"overloaded"}})",
                  fmt::format("request bodies fill QUEEN_HTTP_BODY_BUDGET_MB ({} bytes); retry later",
                              settings.body_budget_bytes));
  return response;
}

Response body_timed_out(std::int64_t bytes_per_s) {
  Response response;
  response.status = 408;
  response.body = fmt::format(
      R"({{"error":"the body arrived slower than {} bytes a second; retry","code":"request_timeout"}})",
      bytes_per_s);
  return response;
}

Response dropped_response() {
  Response response;
  response.status = 500;
  response.body = R"({"error":"the request was dropped without a response","code":"internal"})";
  return response;
}

Response not_ready_response() {
  Response response;
  response.status = 503;
  response.body = R"({"error":"starting","code":"starting"})";
  return response;
}

Response not_found_response(std::string_view path) {
  Response response;
  response.status = 404;
  response.body = R"({"code":"no_such_route","error":"not found","path":)";
  append_json_string(response.body, to_valid_utf8(path));
  response.body += '}';
  return response;
}

}  // namespace queen::http::detail
