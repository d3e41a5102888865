// Small HTTP requests to the services beside a bucket: a schema registry or a catalog.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/unique_function.h"
#include "s3/object_store.h"

namespace queen::s3 {

struct HttpSettings {
  // For a URL that a tenant chose: ignores the proxy variables, and refuses the addresses of
  // http_client/link_local.h.
  bool untrusted_endpoint = false;
  // Certificates trusted in addition to the system's directory. `ca_pem` takes precedence.
  std::string ca_file;
  std::string ca_pem;
  // Basic authentication, unless both are empty.
  std::string user;
  std::string password;
  // If set, such as `glue`, requests are signed (SigV4) with the region and the credentials of `aws`.
  std::string aws_service;
  BucketSettings aws;
  std::shared_ptr<RequestLimiter> node_limiter;  // shared by the node's clients; may be null
  std::int64_t timeout_us = 10'000'000;          // of a whole request, once it has started
};

struct HttpRequest {
  std::string url;
  std::vector<std::string> headers = {};  // `Name: value`
  std::optional<std::string> body = {};   // makes it a POST
  std::size_t response_bytes_max = 1 << 20;
  std::stop_token stop = {};  // cancels this request; one that is waiting fails when its turn comes
};

struct HttpReply {
  int status = 0;
  std::string body;        // untrusted; do not show it to a tenant
  bool too_large = false;  // `body` is only the first `response_bytes_max` bytes
};

// Makes one attempt per request and follows no redirect. Thread-safe.
class HttpClient {
 public:
  using Done = UniqueFunction<void(Result<HttpReply>)>;

  // Cancels, and waits for the callbacks. Not allowed from a callback.
  virtual ~HttpClient() = default;
  // Returns immediately and calls `done` exactly once, on an unspecified thread, or from within this call if
  // it is refused. Every HTTP status is a reply. Errors: unavailable (no response, no credentials, too many
  // waiting requests, or cancelled); the message has no secret and no text of the server.
  virtual void send(HttpRequest request, Done done) = 0;
};

// Creates a client that runs up to four requests at once, on the threads of request_limiter.h.
std::unique_ptr<HttpClient> make_http_client(HttpSettings settings);

}  // namespace queen::s3
