// Applies the limits of one cluster on this node.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>

#include "broker/quota/token_bucket.h"
#include "proxy/gateway/name_registry.h"

namespace queen::proxy {

// Counts a long poll in a counter, which must outlive it.
class ParkedSlot {
 public:
  explicit ParkedSlot(std::atomic<std::int64_t>& counter) : counter_(counter), number_(++counter) {}
  ParkedSlot(const ParkedSlot&) = delete;
  ParkedSlot& operator=(const ParkedSlot&) = delete;
  ~ParkedSlot() { --counter_; }
  bool exceeds(Limit limit) const { return limit && number_ > *limit; }

 private:
  std::atomic<std::int64_t>& counter_;
  const std::int64_t number_;
};

// Checks the limits that depend on the request alone. `batch_items_max` applies if `limits` has none.
std::optional<Violation> check_sizes(const api::RequestSummary& request, const Limits& limits,
                                     std::int64_t batch_items_max);

// Thread-safe. Limits are arguments, so a change of plan applies to the next request. Times are monotonic.
class ClusterLimiter {
 public:
  enum class Mode : bool { shadow, enforce };
  explicit ClusterLimiter(Mode mode) : mode_(mode) {}

  std::optional<Violation> take_request(const Limits& limits, std::int64_t now_us);
  // Checks the numbers of queues and partitions and the message rate, and counts the request against them and
  // against the storage quota. An enforced violation counts nothing.
  std::optional<Violation> admit(const api::RequestSummary& request, const Limits& limits,
                                 std::int64_t now_us);
  // Charges delivered messages to the message rate. They may leave it in debt.
  void charge_delivered(std::int64_t messages, const Limits& limits, std::int64_t now_us);
  void queue_deleted(const std::string& queue);
  std::atomic<std::int64_t>& parked_pops() { return parked_pops_; }

  // Returns false if there is no measurement yet, or if it lacks names that the limits need.
  bool is_measured(const Limits& limits) const;
  // Calls `scan`, which may block, and adopts its result.
  void measure(const Limits& limits, std::int64_t now_us,
               const std::function<broker::TenantFootprint()>& scan);
  // Returns the measured bytes plus those admitted since, or nullopt before the first measurement.
  std::optional<std::int64_t> retained_bytes() const;
  // Returns true above the quota and, after a measurement above it, until one is at most 90% of it.
  bool is_over_storage(const Limits& limits) const;

 private:
  bool stays_over_storage(std::int64_t bytes_max) const;

  const Mode mode_;
  std::atomic<std::int64_t> parked_pops_{0};
  std::mutex measure_mutex_;  // serializes measure(); locked before mutex_
  mutable std::mutex mutex_;  // guards what follows
  broker::TokenBucket requests_, messages_;
  NameRegistry names_;
  std::optional<broker::NameDetail> measured_detail_;
  std::int64_t measured_bytes_ = 0, admitted_bytes_ = 0;
  bool measured_over_storage_ = false;
};

}  // namespace queen::proxy
