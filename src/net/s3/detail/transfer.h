// Adds to the SDK's libcurl client what it lacks: limits on the size of responses, a timeout on progress,
// immediate cancellation, and the rules of http_client/policy.h.
#pragma once

#include <aws/core/http/curl/CurlHttpClient.h>

#include <atomic>
#include <memory>
#include <stop_token>
#include <string>

#include "http_client/supervisor.h"
#include "s3/detail/response.h"
#include "s3/object_store.h"

namespace queen::s3 {

// The policy for requests to a bucket, a schema registry or a catalog.
http_client::Policy endpoint_policy(bool untrusted_endpoint, const std::string& ca_file);

struct BodyLimit {
  std::uint64_t bytes_max = 1 << 20;  // of a successful response
  bool is_object = false;             // otherwise the SDK parses it as XML
};

// Supervises the requests of one connection, one at a time. Only interrupt() is thread-safe.
class Transfer {
 public:
  // `downloading_bytes` is shared by the connections of a client. All three must outlive this object.
  Transfer(const ClientSettings& settings, Clock& clock, std::atomic<std::uint64_t>& downloading_bytes)
      : settings_(settings),
        clock_(clock),
        downloading_bytes_(downloading_bytes),
        supervisor_(endpoint_policy(settings.untrusted_endpoint, settings.ca_file)) {}

  // Call these before and after each operation of the SDK.
  void begin(BodyLimit limit, std::stop_token stop);
  HttpResponse take_response() { return std::move(current_.response); }
  // Shuts the sockets down, which wakes a thread that waits for them.
  void interrupt() { supervisor_.interrupt(); }

 private:
  friend class SupervisedHttpClient;

  struct Current {
    BodyLimit limit;
    std::stop_token stop;
    HttpResponse response = {};
    std::uint64_t received_bytes = 0;
    std::int64_t progress_bytes = -1;
    std::int64_t progress_mono_us = 0;
  };

  bool prepare(Aws::Http::HttpRequest& request);  // returns false if it must not be sent
  void configure(http_client::CurlHandle easy);
  bool record(Aws::Http::HttpResponse& response);  // returns false if the SDK must not read it
  void count_received(int status, std::uint64_t bytes);
  bool should_continue() const { return !current_.stop.stop_requested() && !current_.response.too_large; }
  bool check_progress(std::int64_t transferred_bytes);  // returns false to abort the request

  const ClientSettings& settings_;
  Clock& clock_;
  std::atomic<std::uint64_t>& downloading_bytes_;
  Current current_;
  http_client::Supervisor supervisor_;
};

// The HTTP client of every SDK object in the process. Credential providers use it without a transfer.
class SupervisedHttpClient final : public Aws::Http::CurlHttpClient {
 public:
  using CurlHttpClient::CurlHttpClient;

  // `transfer` must outlive this object.
  void attach(Transfer& transfer) { transfer_ = &transfer; }
  std::shared_ptr<Aws::Http::HttpResponse> MakeRequest(
      const std::shared_ptr<Aws::Http::HttpRequest>& request,
      Aws::Utils::RateLimits::RateLimiterInterface* read_limiter,
      Aws::Utils::RateLimits::RateLimiterInterface* write_limiter) const override;

 private:
  void OverrideOptionsOnConnectionHandle(CURL* easy) const override;

  Transfer* transfer_ = nullptr;
};

}  // namespace queen::s3
