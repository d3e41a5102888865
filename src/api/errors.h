// Maps error codes to an HTTP status and a Retry-After value.
#pragma once

#include <span>
#include <string_view>

#include "broker/quota/tenant_limiter.h"
#include "http/server.h"

namespace queen::api {

struct ErrorRow {
  std::string_view code;
  int status;
  int retry_after_seconds;  // 0: the header is not sent
};

// A code that is not in the table is a permanent error with status 400.
ErrorRow error_row(std::string_view code);

// Returns `{"error":text,"code":code}` with the code's status and headers.
http::Response error_response(std::string_view code, std::string_view text);

int status_of(const broker::Denied& denied);
// Returns `{"error":…,"detail":…}`, with Retry-After where it applies.
http::Response denied_response(const broker::Denied& denied);

}  // namespace queen::api
