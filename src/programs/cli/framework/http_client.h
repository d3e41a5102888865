// A blocking HTTP client for the broker's and the proxy's API, with credentials and retries.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/outcome.h"

namespace queen::cli {

struct Endpoint {
  std::string url;            // http(s)://host[:port], without a trailing slash
  std::string token = {};     // a JWT or an API key, sent as a bearer token
  std::string tenant = {};    // sent as x-queen-tenant
  std::string ca_file = {};   // empty: the system's CA certificates
  bool insecure = false;      // do not verify the certificate
  std::string cp_token = {};  // sent to the control plane's routes instead of `token`
  std::string logins = {};    // a directory; without `token`, the Login for `url` in it is used
};

enum class Retry : std::uint8_t {
  automatic,   // `brief` if the method is GET, otherwise `throttled`
  throttled,   // only after 429, which means that nothing was done
  idempotent,  // also after 502, 503, 504 and a lost connection
  brief,       // like `idempotent`, but for at most 5 s
  never,
};

struct Request {
  std::string_view method = "GET";
  std::string path = {};  // percent-encoded, with the query
  std::string body = {};
  Retry retry = Retry::automatic;
  std::int64_t timeout_ms = 60'000;  // per attempt
  std::string_view content_type = "application/json";
  bool interruptible = true;  // false for a request that cleans up after Ctrl-C
  // If set, it can forbid repeating a request that may have taken effect.
  std::function<bool()> may_repeat = {};
  std::vector<std::string> headers = {};  // further ones, as `name: value`
};

struct Response {
  long status = 0;
  std::string body;                          // at most 256 MiB
  std::optional<std::int64_t> date_us = {};  // the Date header
  std::string location = {};                 // of a redirect, as an absolute URL

  bool ok() const { return status / 100 == 2; }
};

// Keeps its connection open and follows no redirects. Retries for a limited time with exponential backoff,
// and honours Retry-After. A server that was never reached is not retried. Ends with Exit::interrupted as
// soon as interrupted() is true. Not thread-safe: use one client per thread.
//
// A server may ignore x-queen-tenant. If the endpoint names a tenant, the client therefore first asks on
// which tenant its requests would act, and fails with Exit::user if that is another one.
class HttpClient {
 public:
  explicit HttpClient(Endpoint endpoint);
  ~HttpClient();
  HttpClient(const HttpClient&) = delete;
  HttpClient& operator=(const HttpClient&) = delete;

  // Returns the response, whatever its status. Errors: Exit::server (no complete response).
  Expected<Response> send(const Request& request);
  // Returns the body of a 2xx response. Any other status is an error: see failure_of().
  Expected<std::string> call(const Request& request);

  const Endpoint& endpoint() const { return endpoint_; }

 private:
  class Transfer;
  Expected<Response> send_with_retries(const Request& request);

  const Endpoint endpoint_;
  bool tenant_confirmed_ = false;
  std::unique_ptr<Transfer> transfer_;
};

// Removes a trailing slash from the URL, and normalizes the tenant. Errors: invalid (it is not
// http(s)://host[:port], a token has a control character, or the tenant is not a UUID).
Result<Endpoint> validated(Endpoint endpoint);

// The exit status and the server's message for a response that is not 2xx.
Outcome failure_of(const Response& response);

}  // namespace queen::cli
