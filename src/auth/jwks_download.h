// Downloads a JWK Set with libcurl.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "base/result.h"

namespace queen::auth {

struct JwksLocation {
  std::string url;      // starts with http:// or https://
  std::string ca_file;  // empty: the system's CA certificates
  std::int64_t timeout_ms = 5000;
};

// Returns the host of a valid JWKS URL. Errors: invalid; the text does not repeat the URL.
Result<std::string> jwks_host(const std::string& url);

// Blocks for at most the timeout, and checks `cancelled` about once a second. Follows up to three redirects,
// only to the scheme of the URL. Errors: unavailable (no response, a status other than 200, more than 1 MiB,
// or cancelled).
Result<std::string> download_jwks(const JwksLocation& location, const std::atomic<bool>& cancelled);

}  // namespace queen::auth
