// Turns due timers into messages on every tick, in as many steps as needed. A timer that is already due when
// it is scheduled fires without waiting for the tick. The operator can pause firing with a switch.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "broker/broker.h"
#include "broker/pipeline/submit.h"
#include "broker/settings.h"
#include "query/state/state_reads.h"
#include "store/store.h"

namespace queen::broker {

struct DueTimers {
  struct TenantTimers {
    std::string tenant;
    machine::TimerFireCommand fire;
  };
  std::vector<TenantTimers> tenants;  // one command per tenant, ordered by earliest timer
  std::int64_t held = 0;              // due timers that were passed over
  bool lacks_key = false;             // some were passed over for lack of an encryption key
};

// Where the searches for due timers resume, so that those of a full queue are not read again in every step.
// Times are log times.
struct WaitingTimers {
  using QueueName = std::pair<std::string, std::string>;  // tenant and queue
  // The queues that have been full, each with a time before which it has no due timer.
  std::map<QueueName, std::int64_t> queues;
  std::int64_t others_from_us = 0;  // no other queue has a timer due before this

  // Call it before each search, with the earliest due time of the timers that were scheduled since the last
  // search.
  void scheduled(std::int64_t due_us);
};

// Returns the earliest timers due at `now_us` (log time), within the limits of `settings`, `bounds` and
// `entry_bytes_max`; the first timer is included whatever its size. Takes the store's read lock. It passes
// over the queues for which may_lack_erasures() holds at `restored_at`, because a restored backup may have
// timers of entities that were erased later. A queue with a maxSize gets as many timers as it has room for. A
// plaintext timer of a queue that has since been encrypted is encrypted with `cipher`; if `cipher` is null,
// that timer and the later ones of its queue are passed over.
DueTimers due_timers(const store::SharedStore& store, std::int64_t now_us, const TimerSettings& settings,
                     std::uint64_t entry_bytes_max, std::int64_t restored_at = 0,
                     WaitingTimers* waiting = nullptr, const Bounds& bounds = kDefaultBounds,
                     const crypto::PayloadCipher* cipher = nullptr);

// Returns a timer's raw payload as JSON: `{"_raw_b64":"…"}`.
std::string raw_message(BytesView payload);

// Only one step is in flight, so no timer is submitted twice and the timers of a partition stay in order. The
// referenced objects must outlive this one.
class TimerFiring {
 public:
  struct Dependencies {
    const query::StateReads& state;
    Clock& clock;
    Random& random;
    std::function<std::int64_t()> lead_us;  // log time minus wall time
    Logger log;
    std::int64_t node_started_at_us = 0;            // wall time
    const crypto::PayloadCipher* cipher = nullptr;  // null on a node without a key
  };
  TimerFiring(Submit submit, Dependencies deps, TimerSettings settings, std::uint64_t entry_bytes_max,
              const Bounds& bounds = kDefaultBounds);
  Task<void> run(Job& job);
  // Reports that a timer due at `due_us` (log time) has been applied. Thread-safe.
  void scheduled(std::int64_t due_us);
  // Says why due timers are held, if any are. Thread-safe.
  std::optional<std::string> warning() const;

 private:
  enum class Hold : std::uint8_t { none, erasures, key };

  std::int64_t now_us() const { return deps_.clock.wall_us() + deps_.lead_us(); }
  void note_hold(const DueTimers& due);
  bool record(Job& job, const RequestResult<machine::Outcome>& response);

  Submit submit_;
  Dependencies deps_;
  const TimerSettings settings_;
  const std::uint64_t entry_bytes_max_;
  const Bounds& bounds_;
  std::atomic<Job*> job_{nullptr};
  std::atomic<Hold> hold_{Hold::none};
  std::atomic<std::int64_t> scheduled_us_{store::kNever};  // the earliest due time since the last step
  std::int64_t retry_at_ = 0;
  ErrorCode last_error_ = ErrorCode::none;  // the error code last logged; cleared on success
};

}  // namespace queen::broker
