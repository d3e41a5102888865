// Enforces a Policy on the requests of a libcurl handle. Client uses it for its own handle, and `s3` for the
// handles that the AWS SDK creates, so that both follow the same rules.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <stop_token>
#include <string_view>

#include "base/mutex.h"
#include "http_client/failure.h"
#include "http_client/policy.h"

namespace queen::http_client {

using CurlHandle = void*;  // a CURL*

// Supervises one request at a time. It must outlive the handle, which calls it when it closes a pooled
// connection. Only interrupt() is thread-safe.
class Supervisor {
 public:
  // Gets the bytes sent and received so far, at least once a second. Returns false to abort the request.
  using KeepGoing = std::function<bool(std::int64_t transferred_bytes)>;

  explicit Supervisor(Policy policy);

  // Call this before each request, after any other code has set options, because it overrides them. No
  // connection is opened once `stop` is requested. Returns false if libcurl rejected an option; the request
  // must then not be sent.
  [[nodiscard]] bool enforce(CurlHandle easy, std::string_view url, std::stop_token stop);
  // Call this in addition if the owner of the handle streams the bodies through its own callbacks, and does
  // its own retries. Returns false like enforce().
  [[nodiscard]] bool watch_stream(CurlHandle easy, KeepGoing keep_going);

  // Shuts the sockets down, which wakes a thread that waits for them. Request the stop first.
  void interrupt();

  // Classifies the CURLcode with which the last request failed.
  FailureKind classify(int curl_code) const;

 private:
  struct Callbacks;  // the functions that libcurl calls

  Policy policy_;
  std::stop_token stop_;
  KeepGoing keep_going_;
  bool refused_address_ = false;  // during the last request
  Mutex mutex_;
  std::set<int> sockets_ GUARDED_BY(mutex_);
};

}  // namespace queen::http_client
