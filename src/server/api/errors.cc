#include "api/errors.h"

#include "base/response_budget.h"

namespace queen::api {
namespace {

// Applies the limit for the result of a write, which is higher than that for a read, because the code that
// renders a response does not know whether the request has had an effect.
std::optional<RequestError> check_response_size(const ResponseBudget& budget, std::uint64_t bytes) {
  if (bytes > budget.response_bytes_max())
    return RequestError{ErrorCode::too_large,
                        fmt::format("the response would have {} bytes, and the limit is {}; ask for less, or "
                                    "raise QUEEN_RESPONSE_BUDGET_MB",
                                    bytes, budget.response_bytes_max())};
  if (!budget.admits_write_result(bytes)) return response_budget_error();
  return std::nullopt;
}

}  // namespace

http::Response text_response(int status, std::string json, std::size_t items) {
  return {.status = status, .body = std::move(json), .items = items};
}

http::Response json_response(int status, const wire::Shape& shape, const void* body, std::size_t items) {
  http::Response response{.status = status, .items = items};
  JsonWriter small(response.body, ResponseBudget::kSmallBytesMax);
  wire::write(small, shape, body);
  if (small.is_complete()) return response;

  const std::size_t bytes = small.total_bytes();
  ResponseBudget& budget = *ResponseBudget::of_process();
  if (const auto refusal = check_response_size(budget, bytes)) {
    response = error_response(*refusal);
    response.items = items;
    response.replaces_result = true;
    return response;
  }

  response.charge = budget.charge(bytes);
  std::string().swap(response.body);
  response.body.reserve(bytes);  // growing by doubling would take up to three times as much
  JsonWriter large(response.body);
  wire::write(large, shape, body);
  return response;
}

http::Response with_retry_after(http::Response response, std::int64_t seconds) {
  if (seconds > 0) response.headers.emplace_back("Retry-After", std::to_string(seconds));
  return response;
}

http::Response error_response(const RequestError& error) {
  return with_retry_after(json_response(http_status(error.code), ErrorBody{error.error, error.code}),
                          retry_after_seconds(error.code));
}

http::Response not_found(std::string_view text) {
  return json_response(404, ErrorBody{text});
}

// The path comes from the client and may not be valid UTF-8.
http::Response no_such_route(std::string_view path) {
  JsonObject body;
  body.text("code", name_of(ErrorCode::no_such_route)).text("error", "not found");
  return text_response(404, body.text("path", to_valid_utf8(path)).str());
}

http::Response query_error_response(std::string_view error) {
  return {400, "text/plain", fmt::format("invalid query: {}", error)};
}

int status_of(const broker::Denied& denied) {
  switch (denied.kind) {
    case broker::Denied::invalid:
      return 400;
    case broker::Denied::forbidden:
      return 403;
    case broker::Denied::rate_limited:
      return 429;
    case broker::Denied::unavailable:
      break;
  }
  return 503;
}

http::Response denied_response(const broker::Denied& denied) {
  return with_retry_after(
      json_response(status_of(denied), ErrorBody{.error = denied.error, .detail = denied.detail}),
      denied.retry_after_s);
}

RequestError bad_body(std::string what) {
  return {ErrorCode::bad_body, std::move(what)};
}
RequestError bad_request(std::string what) {
  return {ErrorCode::bad_request, std::move(what)};
}
RequestError dropped_result_error() {
  return {ErrorCode::outcome_unknown,
          "the result of this request does not fit the memory for responses, and it may have taken effect; "
          "send smaller requests, read earlier responses first, or raise QUEEN_RESPONSE_BUDGET_MB"};
}
RequestError response_budget_error() {
  return {ErrorCode::memory_pressure, ResponseBudget::kExhausted};
}

}  // namespace queen::api
