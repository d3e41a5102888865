// Keeps a copy of the JWK Set that an identity provider publishes.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "auth/keys.h"
#include "base/async/job.h"
#include "base/log.h"
#include "base/mutex.h"

namespace queen::auth {

struct KeySet {
  std::uint64_t version = 0;  // increases whenever the published document changes
  std::vector<Key> keys;
};

// A successful fetch replaces the whole set, and a failed one keeps it. Thread-safe.
class Jwks {
 public:
  static constexpr std::int64_t kOnDemandIntervalUs = 5'000'000;
  static constexpr std::int64_t kRetryUs = 30'000'000;  // after a failed periodic fetch
  static constexpr std::size_t kWaitersMax = 1024;

  // Returns the document. It may block, for a bounded time, and should fail soon after `cancelled` is set.
  using Fetch = std::function<Result<std::string>(const std::atomic<bool>& cancelled)>;

  // Adds a job that fetches on `executor`, at once and then every `refresh_us`. The executor must serve
  // nothing else, and `jobs` must outlive stop().
  Jwks(Jobs& jobs, std::unique_ptr<Executor> executor, Fetch fetch, std::int64_t refresh_us, Logger log,
       std::string job_name = "jwks");
  ~Jwks() { stop(); }

  // Never null. Empty until the first successful fetch.
  std::shared_ptr<const KeySet> current() const;

  // The number of fetches that have succeeded. Only a set that was fetched after a token arrived proves that
  // its key is not published.
  std::uint64_t fetches() const { return fetches_; }
  // Returns true until a fetch has succeeded, and while the last one has failed.
  bool is_unavailable() const { return unavailable_; }

  // Fetches the set, or joins such a fetch, and then calls `done`. Calls it at once, on this thread, if the
  // last such fetch ended less than kOnDemandIntervalUs ago or if kWaitersMax callers are waiting.
  void refresh(UniqueFunction<void()> done);

  // Cancels the fetch in progress and calls the waiting callbacks. Later ones are called at once.
  void stop();

 private:
  Task<void> run(Job& job);
  Status fetch_now();
  Status install(const std::string& document);
  void release_waiters();

  const std::unique_ptr<Executor> executor_;
  const Fetch fetch_;
  const std::int64_t refresh_us_;
  Logger log_;
  std::optional<std::string> document_;  // the source of `keys_`; used only on the executor
  mutable Mutex mutex_;
  std::shared_ptr<const KeySet> keys_ GUARDED_BY(mutex_) = std::make_shared<const KeySet>();
  std::vector<UniqueFunction<void()>> waiters_
      GUARDED_BY(mutex_);  // not empty while a fetch on demand is queued or running
  std::int64_t next_on_demand_us_ GUARDED_BY(mutex_) = INT64_MIN;
  std::atomic<std::uint64_t> fetches_{0};
  std::atomic<bool> unavailable_{true};
  std::atomic<bool> stopped_{false};  // a fetch reads it without the mutex
};

// The text of the error `unavailable` for a token whose key may only be missing from this node's copy.
inline constexpr const char* kKeysUnavailable =
    "the keys of the token's issuer cannot be fetched at the moment; retry";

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
