// A generic HTTP/1.1 client on libcurl's multi interface, driven by a dedicated thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/unique_function.h"
#include "s3/request_limiter.h"
#include "s3/sigv4.h"

namespace queen::s3 {

enum class TransportFailure : std::uint8_t { none, resolve, connect, tls, stalled, blocked, other };

struct HttpRequest {
  std::string method;
  std::string url;                          // sent verbatim
  std::vector<NamedValue> headers;          // includes `host`; only content-length and user-agent are added
  std::shared_ptr<const Bytes> body_owner;  // keeps `body` alive
  BytesView body;
  std::uint64_t response_bytes_max = 1 << 20;  // applies to successful responses
};

struct HttpResponse {
  int status = 0;  // 0 if there was no response; see `failure`
  TransportFailure failure = TransportFailure::none;
  std::string failure_text;
  bool too_large = false;           // a success above the size limit; `body` is truncated
  std::vector<NamedValue> headers;  // names in lower case
  Bytes body;                       // at most 64 KiB of an error response
  // Returns an empty view if the header is absent.
  std::string_view header(std::string_view name) const;
};

struct HttpSettings {
  std::string user_agent;
  std::string ca_file;
  int in_flight_max = 16;
  std::shared_ptr<RequestLimiter> node_limiter;  // null = none
  std::int64_t progress_timeout_us = 30'000'000;
  bool untrusted_endpoint = false;  // this and the next as in ClientSettings
  std::uint64_t download_bytes_max = UINT64_MAX;
};

// post() is thread-safe. Call the other methods on the engine's thread, which also runs all callbacks.
class HttpEngine {
 public:
  using Work = UniqueFunction<void()>;
  using RequestFactory = UniqueFunction<HttpRequest()>;
  using Done = UniqueFunction<void(HttpResponse)>;

  HttpEngine(HttpSettings settings, Clock& clock);
  // Runs pending posted work, drops transfers and timers, and joins the thread.
  ~HttpEngine();
  HttpEngine(const HttpEngine&) = delete;
  HttpEngine& operator=(const HttpEngine&) = delete;

  void post(Work work);
  // Queues a request and returns its id. Requests start in FIFO order within the client and node limits.
  // `make` runs just before sending, so that the signature is fresh, and must not call the engine.
  std::uint64_t start(RequestFactory make, Done done);
  std::uint64_t start_timer(std::int64_t us, Work work);
  // Cancels a timer, or a transfer and its connection, without running the callback. Ignores finished ids.
  void abandon(std::uint64_t id);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace queen::s3
