// JSON responses, and the usual forms of an error.
#pragma once

#include "broker/quota/tenant_limiter.h"
#include "http/server.h"
#include "wire/json.h"

namespace queen::api {

struct ErrorBody {
  std::string_view error;
  wire::Omitted<ErrorCode> code{};
  wire::Omitted<std::string_view> reason{}, detail{};
};
BOOST_DESCRIBE_STRUCT(ErrorBody, (), (error, code, reason, detail))

// `items` is the number of messages that were stored or delivered, which the proxy meters.
http::Response text_response(int status, std::string json, std::size_t items = 0);
// A large body is measured and charged to the ResponseBudget before it is allocated. If it is not admitted,
// the response is too_large or memory_pressure instead, with `replaces_result`.
http::Response json_response(int status, const wire::Shape& shape, const void* body, std::size_t items);
template <class T>
http::Response json_response(int status, const T& body, std::size_t items = 0) {
  static_assert(!std::is_convertible_v<T, std::string_view>, "use text_response() for JSON text");
  return json_response(status, wire::kShape<T, wire::Use::write>, &body, items);
}
// Adds the header Retry-After, unless `seconds` is 0.
http::Response with_retry_after(http::Response response, std::int64_t seconds);

// Returns `{"error":…,"code":…}` with the code's status and Retry-After.
http::Response error_response(const RequestError& error);
// Returns 404 `{"error":text}`.
http::Response not_found(std::string_view text);
http::Response no_such_route(std::string_view path);
// Returns 400 in plain text.
http::Response query_error_response(std::string_view error);

int status_of(const broker::Denied& denied);
// Returns `{"error":…,"detail":…}`, with Retry-After where it applies.
http::Response denied_response(const broker::Denied& denied);

RequestError bad_body(std::string what);
RequestError bad_request(std::string what);
// For a request that has changed nothing and whose response the ResponseBudget does not admit.
RequestError response_budget_error();
// The same for one that may have changed something.
RequestError dropped_result_error();

}  // namespace queen::api
