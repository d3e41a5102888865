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
#include "broker/jobs/occurrences.h"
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
  // One command per tenant that fires its due timers. The tenant with the earliest timer comes first.
  std::vector<TenantTimers> tenants;
  std::int64_t held = 0;   // the number of due timers that must wait for an erasure or an encryption key
  bool lacks_key = false;  // true if some due timers cannot fire for lack of an encryption key
};

// The times from which the searches for due timers resume, so that the timers of a full queue are not read
// again in every search. Times are in the clock that stamps log entries.
struct WaitingTimers {
  using QueueName = std::pair<std::string, std::string>;  // tenant and queue
  // The queues that have been full, each with a time before which it has no due timer.
  std::map<QueueName, std::int64_t> queues;
  // Where the search resumes for all queues that are not in `queues`: none of their timers is due earlier.
  std::int64_t others_from_us = 0;

  // Moves the times from which the search for due timers resumes back to `due_us`. Call it before each
  // search, with the earliest due time of the timers that were scheduled since the last search.
  void scheduled(std::int64_t due_us);
};

// Returns the commands that fire the earliest timers due at `now_us` (in the clock that stamps log entries),
// within the limits of `settings`, `bounds` and `entry_bytes_max`; the first timer is included whatever its
// size. Takes the store's read lock. It skips the queues for which may_lack_erasures() is true at
// `restored_at`, because a restored backup may have timers whose data was erased later. A queue with a
// maxSize gets as many timers as it has room for. A plaintext timer of a queue that has since been encrypted
// is encrypted with `cipher`; if `cipher` is null, that timer and the later ones of its queue are skipped.
DueTimers due_timers(const store::SharedStore& store, std::int64_t now_us, const TimerSettings& settings,
                     std::uint64_t entry_bytes_max, std::int64_t restored_at = 0,
                     WaitingTimers* waiting = nullptr, const Bounds& bounds = kDefaultBounds,
                     const crypto::PayloadCipher* cipher = nullptr);

// The leader's job that turns due timers into messages. Only one batch of timers is in flight, so no timer is
// submitted twice and the timers of a partition stay in order. The referenced objects must outlive this one.
class TimerFiring {
 public:
  struct Dependencies {
    const query::StateReads& state;
    Clock& clock;
    Random& random;
    // Returns how far the clock that stamps log entries is ahead of the wall clock.
    std::function<std::int64_t()> lead_us;
    Logger log;
    std::int64_t node_started_at_us = 0;  // the wall time at which this node started
    // Encrypts payloads; null on a node without an encryption key.
    const crypto::PayloadCipher* cipher = nullptr;
  };
  TimerFiring(Submit submit, Dependencies deps, TimerSettings settings, std::uint64_t entry_bytes_max,
              const Bounds& bounds = kDefaultBounds);
  Task<void> run(Job& job);
  // Reports that an applied entry has scheduled a timer for `due_us`, in the clock that stamps log entries.
  // Wakes the job if the timer is already due. Thread-safe.
  void scheduled(std::int64_t due_us);
  // Returns a warning for the operator if due timers are held back by an erasure or a missing encryption key.
  // Thread-safe.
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
  // The earliest due time of the timers that were scheduled since the last search for due timers.
  std::atomic<std::int64_t> scheduled_us_{store::kNever};
  std::int64_t retry_at_ = 0;
  ErrorCode last_error_ = ErrorCode::none;  // the error code last logged; cleared on success
};

}  // namespace queen::broker
