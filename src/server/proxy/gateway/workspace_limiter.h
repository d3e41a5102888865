// Applies the limits of one workspace on this node.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>

#include "base/mutex.h"
#include "base/time_units.h"
#include "broker/quota/tenant_footprint.h"
#include "broker/quota/token_bucket.h"
#include "proxy/directory/model.h"
#include "request/request_policy.h"

namespace queen::proxy {

// The limits that a request can exceed.
enum class LimitKind : std::uint8_t {
  payload_bytes,
  batch_items,
  retention,
  storage,
  monthly,
  request_rate,
  message_rate,
  queues,
  partitions,
  parked_pops,
  node_parked_pops,
  unsent_bytes,
};

struct LimitRule {
  std::string_view name;
  ErrorCode code;
  bool always_enforced;  // also if QUEEN_PROXY_ENFORCE is off
};
// Indexed by LimitKind.
inline constexpr std::array kLimitRules = {
    LimitRule{"max_payload_bytes", ErrorCode::payload_too_large, true},
    LimitRule{"max_batch_items", ErrorCode::payload_too_large, true},
    LimitRule{"max_retention_seconds", ErrorCode::quota_exceeded, true},
    LimitRule{"max_retained_bytes", ErrorCode::storage_quota_exceeded, true},
    LimitRule{"monthly_msgs_quota", ErrorCode::quota_exceeded, true},
    LimitRule{"max_req_per_sec", ErrorCode::rate_limited, false},
    LimitRule{"max_msgs_per_sec", ErrorCode::rate_limited, false},
    LimitRule{"max_queues", ErrorCode::quota_exceeded, false},
    LimitRule{"max_partitions_per_queue", ErrorCode::quota_exceeded, false},
    LimitRule{"max_parked_pops", ErrorCode::rate_limited, false},
    LimitRule{"QUEEN_PROXY_CELL_MAX_PARKED", ErrorCode::rate_limited, false},
    LimitRule{"unsent_response_bytes", ErrorCode::rate_limited, false},
};

struct Violation {
  LimitKind kind;
  std::int64_t limit = 0;
  std::string_view remedy;         // a string literal
  std::int64_t retry_after_s = 0;  // 0: the header is not sent
};

// Returns which names the limits need.
broker::NameDetail name_detail_for(const Limits& limits);

// The names of a workspace's queues and partitions: those of the last measurement and those that were
// admitted since. Not thread-safe.
class NameRegistry {
 public:
  using Destinations = std::span<const request::RequestSummary::Destination>;
  // An admitted name that no measurement shows counts for this long, which is the longest request deadline.
  static constexpr std::int64_t kUnconfirmedUs = kMinuteUs;

  // Returns the names that count towards a limit and are not known yet.
  broker::PartitionsByQueue missing(Destinations destinations, const Limits& limits) const;
  // Returns the limit that creating the missing names would exceed. Existing names always pass.
  std::optional<Violation> check(Destinations destinations, const Limits& limits) const;
  // Records names that have passed check().
  void add(Destinations destinations, const Limits& limits, std::int64_t now_us);
  // Lets the next measurement free the names of a deleted queue. Until then they count, because pending
  // timers and requests in flight may create them again.
  void release(const std::string& queue);
  // Returns the names that it had before.
  broker::PartitionsByQueue set_measured(broker::PartitionsByQueue measured, std::int64_t now_us);

 private:
  broker::PartitionsByQueue names_;
  // When each (queue, partition) was admitted. The partition is empty for the queue itself.
  std::map<std::pair<std::string, std::string>, std::int64_t> unconfirmed_;
};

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
std::optional<Violation> check_sizes(const request::RequestSummary& request, const Limits& limits,
                                     std::int64_t batch_items_max);

// Thread-safe. Limits are arguments, so a change of plan applies to the next request. Times are monotonic.
class WorkspaceLimiter {
 public:
  enum class Mode : bool { shadow, enforce };
  explicit WorkspaceLimiter(Mode mode) : mode_(mode) {}

  std::optional<Violation> take_request(const Limits& limits, std::int64_t now_us);
  // Checks the numbers of queues and partitions and the message rate, and counts the request against them and
  // against the storage quota. An enforced violation counts nothing.
  std::optional<Violation> admit(const request::RequestSummary& request, const Limits& limits,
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
  // Call it when the node no longer has the workspace's data.
  void forget_measurement();
  // Returns the measured bytes plus those admitted since, or nullopt before the first measurement.
  std::optional<std::int64_t> retained_bytes() const;
  // Returns true above the quota and, after a measurement above it, until one is at most 90% of it.
  bool is_over_storage(const Limits& limits) const;

 private:
  bool stays_over_storage(std::int64_t bytes_max) const REQUIRES(mutex_);

  const Mode mode_;
  std::atomic<std::int64_t> parked_pops_{0};
  Mutex measure_mutex_;  // serializes measure(); locked before mutex_
  mutable Mutex mutex_;
  broker::TokenBucket requests_ GUARDED_BY(mutex_), messages_ GUARDED_BY(mutex_);
  NameRegistry names_ GUARDED_BY(mutex_);
  std::optional<broker::NameDetail> measured_detail_ GUARDED_BY(mutex_);
  std::int64_t measured_bytes_ GUARDED_BY(mutex_) = 0, admitted_bytes_ GUARDED_BY(mutex_) = 0;
  bool measured_over_storage_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::proxy
