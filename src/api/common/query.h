// Typed query parameters. Accessors return nullopt for an absent or invalid value; check error() afterwards.
#pragma once

#include <charconv>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "api/common/instant.h"
#include "base/text.h"
#include "http/server.h"

namespace queen::api {

class Query {
 public:
  using Lookup = std::function<std::optional<std::string>(std::string_view name)>;  // decoded; first one wins
  explicit Query(Lookup lookup) : lookup_(std::move(lookup)) {}

  std::optional<std::string> text(std::string_view name) const { return lookup_(name); }
  // Like text(), but treats an empty value as absent.
  std::optional<std::string> non_empty(std::string_view name) const {
    auto value = lookup_(name);
    if (value && value->empty()) return std::nullopt;
    return value;
  }

  std::optional<std::int64_t> integer(std::string_view name) {
    const auto value = lookup_(name);
    if (!value) return std::nullopt;
    std::int64_t out = 0;
    const char* end = value->data() + value->size();
    const auto parsed = std::from_chars(value->data(), end, out);
    if (parsed.ec == std::errc{} && parsed.ptr == end) return out;
    return fail(name, "an integer");
  }

  std::optional<bool> boolean(std::string_view name) {
    const auto value = lookup_(name);
    if (!value) return std::nullopt;
    const std::string word = lower_ascii(*value);
    if (word == "true" || word == "1") return true;
    if (word == "false" || word == "0") return false;
    return fail(name, "true or false");
  }

  // Returns microseconds since the epoch, rounded down to a whole millisecond.
  std::optional<std::int64_t> instant(std::string_view name) {
    const auto value = non_empty(name);
    if (!value) return std::nullopt;
    if (const auto us = parse_instant_ms(*value)) return us;
    return fail(name, "an ISO-8601 instant");
  }

  // Records that `name` has an invalid value. Only the first error is kept.
  std::nullopt_t fail(std::string_view name, std::string_view expected) {
    if (error_.empty()) error_ = std::string(name) + " must be " + std::string(expected);
    return std::nullopt;
  }
  // Returns the first error, or an empty string.
  const std::string& error() const { return error_; }

 private:
  Lookup lookup_;
  std::string error_;
};

inline http::Response query_error_response(const std::string& error) {
  http::Response response;
  response.status = 400;
  response.content_type = "text/plain";
  response.body = "invalid query: " + error;
  return response;
}

}  // namespace queen::api
