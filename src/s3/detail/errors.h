// Converts an HTTP response to an S3Error: its class, whether to retry, and a message with a remedy.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "s3/detail/response.h"
#include "s3/object_store.h"

namespace queen::s3 {

struct RequestInfo {
  const ClientSettings& settings;
  Operation operation;
  std::string_view key;
  std::int64_t wall_us;  // when the attempt was made
};

// Handles transport failures, non-2xx responses, and a 200 that contains an error document.
S3Error error_of(const RequestInfo& info, const HttpResponse& response);
// Handles a 2xx response whose content is invalid.
S3Error body_error(const RequestInfo& info, const HttpResponse& response, std::string_view why);
S3Error integrity_error(const RequestInfo& info, const HttpResponse& response, std::string_view why);
S3Error cancelled_error();

inline bool is_no_such_upload(const S3Error& error) {
  return error.s3_code == "NoSuchUpload";
}

// Returns true for transient S3 codes with any status, and for statuses 408, 429 and 5xx.
bool is_retriable(int status, std::string_view s3_code);
// Parses Retry-After in whole seconds (dates are not supported). Returns µs, capped at one day.
std::optional<std::int64_t> parse_retry_after_us(std::string_view value);

}  // namespace queen::s3
