// Limits the processor time of a node's background work, so that it does not delay clients. A low priority is
// not enough: on two busy cores, even a thread of the idle class raised the p99 latency of pushes by half.
#pragma once

#include <array>
#include <atomic>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/time_units.h"

namespace queen {

// While clients write, all paced work together gets a third of a core, and all work of one kind at most the
// share below. Otherwise only statistics are limited.
enum class Pace : std::uint8_t {
  none,        // must be punctual, or keep up with the clients
  normal,      // a third
  reclaim,     // a third; frees disk or memory, so Jobs does not pace it while a watermark is closed
  search,      // a third; a client waits for it, so a pause takes at most 5 ms
  refresh,     // a quarter
  merge,       // a tenth
  statistics,  // a fiftieth
};

// One for each process. Thread-safe. It reads only the clock, so it is deterministic in virtual time.
class Pacer {
 public:
  static constexpr std::int64_t kQuietUs = 250 * kMsUs;  // after the last write, until work speeds up

  // `clock` outlives it.
  explicit Pacer(Clock& clock) : clock_(clock) {}

  void note_client_write() { quiet_at_us_.store(clock_.mono_us() + kQuietUs, std::memory_order_relaxed); }
  // Work should then also take short steps, because a request may have to wait for one.
  bool clients_write() const { return clock_.mono_us() < quiet_at_us_.load(std::memory_order_relaxed); }
  // Records a step that has just used `used_us` of a core. Returns the µs to wait before the next.
  std::int64_t charge(Pace pace, std::int64_t used_us);

 private:
  Clock& clock_;
  std::atomic<std::int64_t> quiet_at_us_{INT64_MIN};
  Mutex mutex_;
  std::array<std::int64_t, static_cast<std::size_t>(Pace::statistics) + 1> kind_until_us_
      GUARDED_BY(mutex_){};
  std::int64_t all_until_us_ GUARDED_BY(mutex_) = 0;
};

}  // namespace queen
