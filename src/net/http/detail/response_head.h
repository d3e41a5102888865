// Serializes the status line and headers. Hand-written because it is on the hot path.
#pragma once

#include <string>
#include <string_view>

#include "http/server.h"

namespace queen::http::detail {

struct HeadOptions {
  std::string_view date;  // the value of `Date`, may be empty
  bool keep_alive = true;
  bool is_http_10 = false;  // HTTP/1.0 needs an explicit keep-alive header
};

// Returns true for statuses sent without a body or content headers: 1xx, 204 and 304.
bool status_has_no_body(int status);
// Appends the status line and headers to `out`. Replaces CR, LF and NUL with spaces to prevent header
// injection. Forbids caching and content sniffing, unless the response has its own headers for these.
void append_response_head(std::string& out, const Response& response, const HeadOptions& options);
// `Tue, 15 Nov 1994 08:12:31 GMT`.
std::string http_date(std::int64_t wall_us);

}  // namespace queen::http::detail
