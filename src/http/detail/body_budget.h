// Bounds the memory of all request bodies of a server, and how slowly a client may send one.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "base/time_units.h"

namespace queen::http::detail {

class BodyCharge;

// One body at a time may exceed the budget. Otherwise partly received bodies could fill it and wait for each
// other, and a body larger than the budget could never be received. Thread-safe.
class BodyBudget {
 public:
  explicit BodyBudget(std::uint64_t bytes_max) : bytes_max_(bytes_max) {}
  // Whether some body is waiting for memory.
  bool contended() const { return waiting_.load(std::memory_order_relaxed) > 0; }
  // Returns the budget of one account, a quarter of this one. A body of that account is charged to both.
  std::shared_ptr<BodyBudget> of_account(std::string_view name);

 private:
  friend class BodyCharge;
  const std::uint64_t bytes_max_;
  std::atomic<int> waiting_ = 0;
  Mutex mutex_;
  std::uint64_t used_ GUARDED_BY(mutex_) = 0;  // at most bytes_max_: the overdraft is not counted
  const BodyCharge* overdraft_ = nullptr;
  std::map<std::string, std::shared_ptr<BodyBudget>, std::less<>> accounts_ GUARDED_BY(mutex_);
};

// One body's share of the budget, released on destruction. One thread at a time.
class BodyCharge {
 public:
  explicit BodyCharge(std::shared_ptr<BodyBudget> budget) : budget_(std::move(budget)) {}
  BodyCharge(const BodyCharge&) = delete;
  BodyCharge& operator=(const BodyCharge&) = delete;
  ~BodyCharge();

  // Raises the share to `bytes`. If that fails, the body counts as waiting until a later call succeeds.
  // `length` is the whole body's, or 0 if unknown: a quarter of the budget is kept for bodies of up to 4 MiB.
  bool try_grow(std::uint64_t bytes, std::uint64_t length = 0);

 private:
  void set_waiting(bool waiting);

  std::shared_ptr<BodyBudget> budget_;  // shared because a handler may outlive the server
  std::uint64_t bytes_ = 0;
  bool waiting_ = false;
};

// Each byte received postpones a deadline, but never to more than `grace_us` from now, so a fast start does
// not pay for a later stall.
struct MinimumRate {
  std::int64_t bytes_per_s = 1;
  std::int64_t grace_us = 0;

  std::int64_t postpone(std::int64_t deadline_us, std::int64_t now_us, std::size_t bytes) const {
    return std::min(now_us + grace_us, std::max(deadline_us, now_us - grace_us) +
                                           static_cast<std::int64_t>(bytes) * kSecondUs / bytes_per_s);
  }
};

// A body that holds memory which others are waiting for must arrive this fast.
inline constexpr MinimumRate kContendedRate{.bytes_per_s = 1 << 20, .grace_us = 2 * kSecondUs};

}  // namespace queen::http::detail
