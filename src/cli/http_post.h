// A minimal blocking HTTP client for JSON POST requests.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/result.h"

namespace queen::cli {

struct HttpReply {
  long status = 0;
  std::string body;
};

// Reuses its connection and follows no redirects. Times out after 5 s to connect and 60 s in total.
class HttpPoster {
 public:
  // `base` is http(s)://host[:port]. `headers` are `name: value` lines for every request. An empty `ca_file`
  // selects the system's CA certificates.
  HttpPoster(std::string base, const std::vector<std::string>& headers, const std::string& ca_file);
  ~HttpPoster();
  HttpPoster(const HttpPoster&) = delete;
  HttpPoster& operator=(const HttpPoster&) = delete;

  // Errors: unavailable (no complete response).
  Result<HttpReply> post(const std::string& path, const std::string& body);

 private:
  struct Handle;
  const std::string base_;
  std::unique_ptr<Handle> handle_;
};

}  // namespace queen::cli
