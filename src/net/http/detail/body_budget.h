// Bounds the memory of the requests of all listeners, and how slowly a client may send one.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "base/time_units.h"

namespace queen::http::detail {

class BodyCharge;

// A tenant's requests may hold a quarter of the budget. There are two ways beyond these limits:
//  - Each account is guaranteed a small amount, so that others cannot make its small requests fail.
//  - One request at a time may overdraw, up to its hard limit. Otherwise partly received bodies could fill
//    the budget and wait for each other, and a body larger than the budget could never be received.
//    Accounts whose requests wait get the overdraft round-robin, however many requests each of them has.
// Thread-safe.
class BodyBudget {
 public:
  struct Limits {
    std::uint64_t bytes;                              // of all requests
    std::uint64_t request_bytes = UINT64_MAX;         // of one request of the default tenant
    std::uint64_t tenant_request_bytes = UINT64_MAX;  // of one request of another tenant
  };
  // The requests of one tenant. The budget's mutex guards the counts.
  struct Account {
    const std::uint64_t bytes_max, request_bytes_max;
    std::uint64_t used = 0;
    int waiting = 0;
    int waiting_in_turn = 0;  // a part of `waiting`
  };

  // The budget is small enough for each of its bytes to stand for this many, because bodies are copied. A
  // request that needs more than that in all is charged this part of it.
  static constexpr std::uint64_t kCopies = 8;

  explicit BodyBudget(Limits limits);
  // `tenant` is empty for the default tenant, which may hold the whole budget.
  std::shared_ptr<Account> account_of(std::string_view tenant);

 private:
  friend class BodyCharge;
  static constexpr std::uint64_t kGuaranteesMax = 32;  // that are honoured at once beyond the budget

  const Limits limits_;
  const std::uint64_t guaranteed_bytes_ = std::min<std::uint64_t>(limits_.bytes / 8, 1 << 20);
  const std::shared_ptr<Account> default_account_;
  Mutex mutex_;
  std::uint64_t used_ GUARDED_BY(mutex_) = 0;  // the overdraft is not counted, here or in its account
  int waiting_ GUARDED_BY(mutex_) = 0;
  const BodyCharge* overdraft_ GUARDED_BY(mutex_) = nullptr;
  std::deque<const Account*> turns_ GUARDED_BY(mutex_);  // those that wait; the first may overdraw
  std::map<std::string, std::shared_ptr<Account>, std::less<>> accounts_ GUARDED_BY(mutex_);
};

// One request's share of the budget, released on destruction. Thread-safe.
class BodyCharge {
 public:
  BodyCharge(std::shared_ptr<BodyBudget> budget, std::shared_ptr<BodyBudget::Account> account)
      : budget_(std::move(budget)), account_(std::move(account)) {}
  BodyCharge(const std::shared_ptr<BodyBudget>& budget, std::string_view tenant)
      : BodyCharge(budget, budget->account_of(tenant)) {}
  BodyCharge(const BodyCharge&) = delete;
  BodyCharge& operator=(const BodyCharge&) = delete;
  ~BodyCharge();

  // The hard limit: no more is ever granted.
  std::uint64_t bytes_max() const { return account_->request_bytes_max; }
  // Raises the share to `bytes`. If others are in the way, the request counts as waiting until a later call
  // succeeds.
  bool try_grow(std::uint64_t bytes) { return grow(bytes, 0, Waits::without_turn); }
  // The same for a body that is arriving. After a refusal it has a turn for the overdraft, which others do
  // not pass, so call it again soon or destroy the charge. `length` is the whole body's, or 0 if unknown: a
  // quarter of the budget is kept for bodies of up to 4 MiB.
  bool try_receive(std::uint64_t bytes, std::uint64_t length) { return grow(bytes, length, Waits::in_turn); }
  // Call it after a refusal. Returns true, and gives the request a turn like that of a body, for `wait_us`.
  // It does so four times as long while another tenant is ahead, whose slow client must not make this one
  // fail.
  bool keep_waiting(std::int64_t waited_us, std::int64_t wait_us);
  // Returns whether another request waits for memory that this one holds.
  bool delays_others() const;

 private:
  // A handler that is refused may never ask again, so it gets a turn only from keep_waiting().
  enum class Waits : std::uint8_t { no, without_turn, in_turn };

  bool grow(std::uint64_t bytes, std::uint64_t length, Waits if_refused);
  void set_bytes(std::uint64_t bytes) REQUIRES(budget_->mutex_);
  void set_waiting(Waits waits) REQUIRES(budget_->mutex_);

  const std::shared_ptr<BodyBudget> budget_;  // shared because a handler may outlive the server
  const std::shared_ptr<BodyBudget::Account> account_;
  std::atomic<bool> counted_ = false;  // spares a small request the mutex
  std::uint64_t bytes_ GUARDED_BY(budget_->mutex_) = 0;
  Waits waits_ GUARDED_BY(budget_->mutex_) = Waits::no;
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

// While others wait for the memory of a request, its body must arrive and its response be read this fast.
inline constexpr MinimumRate kContendedRate{.bytes_per_s = 1 << 20, .grace_us = 2 * kSecondUs};

}  // namespace queen::http::detail
