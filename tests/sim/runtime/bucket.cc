#include "sim/runtime/bucket.h"

#include <algorithm>
#include <array>

#include "support/paged_listing.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kBucketTimeoutUs = 30 * kSecondUs;

struct InjectedError {
  int status;
  const char* code;
  bool retriable;
};
// Errors that the real client reports after exhausting its retries.
constexpr std::array kInjectedErrors = {
    InjectedError{503, "SlowDown", true},
    InjectedError{500, "InternalError", true},
    InjectedError{400, "RequestTimeout", true},
    InjectedError{409, "OperationAborted", true},
    InjectedError{403, "RequestTimeTooSkewed", true},
    InjectedError{503, "ServiceUnavailable", true},
    InjectedError{403, "AccessDenied", false},
};

s3::S3Error as_error(const InjectedError& drawn) {
  return {.failure = s3::Failure::status,
          .retriable = drawn.retriable,
          .status = drawn.status,
          .s3_code = drawn.code,
          .message = drawn.code,
          .retry_after_us = std::nullopt};
}

s3::S3Error random_error(Rng& rng, const BucketFaults& faults) {
  return as_error(kInjectedErrors[rng.below(kInjectedErrors.size() - (faults.denies ? 0 : 1))]);
}

s3::S3Error no_response(s3::Failure failure) {
  return {.failure = failure,
          .retriable = true,
          .status = 0,
          .s3_code = {},
          .message = failure == s3::Failure::cancelled ? "cancelled" : "no response",
          .retry_after_us = std::nullopt};
}

template <class T>
s3::Outcome<T> failed(s3::S3Error error) {
  return {.value = std::nullopt, .error = std::move(error)};
}

class SimBucketClient final : public s3::ObjectStore {
 public:
  SimBucketClient(Scheduler& scheduler, SimBucket& bucket, Executor& network,
                  std::shared_ptr<const bool> alive)
      : scheduler_(scheduler), bucket_(bucket), network_(network), alive_(std::move(alive)) {}
  // Cancels the callers. Requests in flight still reach the bucket.
  ~SimBucketClient() override {
    if (*alive_) cancel();
    *client_alive_ = false;
  }

  void put(std::string key, std::shared_ptr<const Bytes> body, s3::PutOptions options,
           Done<s3::PutDone> done) override {
    if (options.between_parts && body->size() > kPartBytes) options.between_parts();
    if (!*alive_) return;
    const auto store = [bucket = &bucket_, key, body, if_absent = options.if_absent] {
      return bucket->put(key, body, if_absent);
    };
    const auto again = [store] { store(); };
    if (scheduler_.rng().chance(bucket_.faults.duplicated_pct)) network_.post_after(delay(), again);
    maybe_repeat_late(again);
    send<bool>(key, store, [done = std::move(done)](const s3::Outcome<bool>& stored) mutable {
      if (stored.value == true) return done({.value = s3::PutDone(), .error = std::nullopt});
      done(failed<s3::PutDone>(stored.error.value_or(as_error({412, "PreconditionFailed", false}))));
    });
  }
  void get(std::string key, std::uint64_t bytes_max, Done<std::optional<Bytes>> done) override {
    send<std::optional<Bytes>>(
        key,
        [bucket = &bucket_, key, bytes_max]() -> std::optional<Bytes> {
          const auto found = bucket->objects().find(key);
          if (found == bucket->objects().end() || found->second->size() > bytes_max) return std::nullopt;
          return *found->second;
        },
        std::move(done));
  }
  void get_range(std::string key, s3::ByteRange range, Done<std::optional<Bytes>> done) override {
    send<std::optional<Bytes>>(
        key,
        [bucket = &bucket_, key, range]() -> std::optional<Bytes> {
          const auto found = bucket->objects().find(key);
          if (found == bucket->objects().end() || found->second->size() < range.position + range.bytes)
            return std::nullopt;
          return found->second->substr(range.position, range.bytes);
        },
        std::move(done));
  }

  void head(std::string key, Done<std::optional<std::uint64_t>> done) override {
    send<std::optional<std::uint64_t>>(
        key,
        [bucket = &bucket_, key]() -> std::optional<std::uint64_t> {
          const auto found = bucket->objects().find(key);
          if (found == bucket->objects().end()) return std::nullopt;
          return found->second->size();
        },
        std::move(done));
  }
  void list(std::string prefix, std::string start_after, int max_keys, Done<s3::Listing> done) override {
    send<s3::Listing>(
        prefix,
        [bucket = &bucket_, prefix, start_after, max_keys] {
          return bucket->list(prefix, start_after, max_keys);
        },
        std::move(done));
  }
  void remove(std::string key, Done<s3::RemoveDone> done) override {
    maybe_repeat_late([bucket = &bucket_, key] { bucket->remove(key); });
    send<s3::RemoveDone>(
        key,
        [bucket = &bucket_, key] {
          bucket->remove(key);
          return s3::RemoveDone();
        },
        std::move(done));
  }
  void cancel() override {
    cancelled_ = true;
    for (auto& [number, request] : std::exchange(in_flight_, {})) request.abort_call();
  }
  void cancel_keys(const std::vector<std::string>& prefixes) override {
    std::vector<std::function<void()>> ended;
    for (auto at = in_flight_.begin(); at != in_flight_.end();) {
      const auto& key = at->second.key;
      const bool matches = std::any_of(prefixes.begin(), prefixes.end(),
                                       [&](const auto& prefix) { return key.starts_with(prefix); });
      if (matches) ended.push_back(std::move(at->second.abort_call));
      at = matches ? in_flight_.erase(at) : std::next(at);
    }
    for (auto& abort_call : ended) abort_call();
  }

 private:
  static constexpr std::size_t kPartBytes = 16ULL << 20;

  std::int64_t delay() {
    Rng& rng = scheduler_.rng();
    if (rng.chance(bucket_.faults.slow_pct)) return rng.between(0, bucket_.faults.slow_us_max);
    return rng.between(0, bucket_.faults.delay_us_max);
  }

  void maybe_repeat_late(Executor::Work request) {
    const BucketFaults& faults = bucket_.faults;
    if (faults.late_copy_pct > 0 && *alive_ && !cancelled_ && scheduler_.rng().chance(faults.late_copy_pct))
      network_.post_after(scheduler_.rng().between(0, faults.slow_us_max), std::move(request));
  }

  template <class T, class Act>
  void send(std::string key, Act act, Done<T> done) {
    if (!*alive_) return;
    if (cancelled_) {
      network_.post(
          [done = std::move(done)]() mutable { done(failed<T>(no_response(s3::Failure::cancelled))); });
      return;
    }
    const std::uint64_t number = ++sent_;
    const auto waiting = std::make_shared<Done<T>>(std::move(done));
    in_flight_[number] = {std::move(key),
                          [waiting] { (*waiting)(failed<T>(no_response(s3::Failure::cancelled))); }};
    // The first of response, timeout and cancellation completes the caller. The request itself continues.
    auto respond = [this, number, waiting, alive = alive_,
                    client_alive = client_alive_](s3::Outcome<T> outcome) {
      if (!*alive || !*client_alive || in_flight_.erase(number) == 0) return;
      (*waiting)(std::move(outcome));
    };
    Rng& rng = scheduler_.rng();
    const std::int64_t request_delay = delay(), response_delay = delay();
    const bool rejected = rng.chance(bucket_.faults.rejected_pct);
    const bool lost = rng.chance(bucket_.faults.lost_response_pct);
    const s3::S3Error why =
        rejected ? random_error(rng, bucket_.faults) : no_response(s3::Failure::transport);
    network_.post_after(request_delay, [network = &network_, act = std::move(act), respond, rejected, lost,
                                        why, response_delay, alive = alive_]() mutable {
      s3::Outcome<T> outcome;
      if (rejected) {
        outcome.error = why;
      } else {
        outcome.value = act();
        if (lost) outcome = failed<T>(why);
      }
      if (!*alive) return;
      network->post_after(response_delay,
                          [respond, outcome = std::move(outcome)]() mutable { respond(std::move(outcome)); });
    });
    network_.post_after(kBucketTimeoutUs,
                        [respond]() mutable { respond(failed<T>(no_response(s3::Failure::transport))); });
  }

  Scheduler& scheduler_;
  SimBucket& bucket_;
  Executor& network_;
  std::shared_ptr<const bool> alive_;  // false once the node has died
  const std::shared_ptr<bool> client_alive_ = std::make_shared<bool>(true);
  bool cancelled_ = false;
  std::uint64_t sent_ = 0;
  struct Request {
    std::string key;
    std::function<void()> abort_call;
  };
  std::map<std::uint64_t, Request> in_flight_;
};

}  // namespace

bool SimBucket::put(const std::string& key, std::shared_ptr<const Bytes> body, bool if_absent) {
  if (if_absent && conditional_writes && objects_.contains(key)) return false;
  puts_.push_back({key, body});
  if (on_put) on_put(key, *body);
  objects_[key] = std::move(body);
  return true;
}

void SimBucket::remove(const std::string& key) {
  if (objects_.erase(key) > 0 && on_remove) on_remove(key);
}

s3::Listing SimBucket::list(const std::string& prefix, const std::string& start_after, int max_keys) {
  const auto keys_max = static_cast<std::size_t>(max_keys);
  return s3::list_in_pages(objects_, prefix, start_after, keys_max, [&] {
    return page_sizes_ ? page_sizes_->pick<std::size_t>({0, 0, 3, keys_max}) : keys_max;
  });
}

void SimBucket::draw_paging(std::uint64_t seed) {
  Rng rng(seed, "paging");
  if (rng.chance(33)) page_sizes_.emplace(rng);
}

std::unique_ptr<s3::ObjectStore> make_bucket_client(Scheduler& scheduler, SimBucket& bucket,
                                                    Executor& network, std::shared_ptr<const bool> alive) {
  return std::make_unique<SimBucketClient>(scheduler, bucket, network, std::move(alive));
}

}  // namespace queen::sim
