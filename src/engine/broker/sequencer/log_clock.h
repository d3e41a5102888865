// Log time, the strictly increasing source of entry timestamps.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>

#include "base/clock.h"

namespace queen::broker {

// The clock that stamps log entries, which never goes back. With Follow::monotonic it advances at real speed
// even if the wall clock steps back: max(wall, last + 1, last + elapsed monotonic time). With Follow::wall it
// advances by 1 µs per call until the wall clock catches up. Only lead_us() is thread-safe.
class LogClock {
 public:
  // The clock that entry timestamps follow when the wall clock steps back (QUEEN_RAFT_CLOCK).
  enum class Follow : bool { monotonic, wall };
  LogClock(Clock& clock, Follow follow) : clock_(clock), follow_(follow) {}
  // Ensures that later timestamps are greater than this one.
  void raise(std::int64_t timestamp_us) {
    last_ = std::max(last_, timestamp_us);
    publish();
  }
  // Continues from `timestamp_us` when this node becomes the leader. The monotonic time since its own last
  // timestamp is not added, because another leader advanced log time meanwhile.
  void resume(std::int64_t timestamp_us) {
    started_ = false;
    last_ = timestamp_us;
    publish();
  }
  // Returns the next timestamp. A wall clock that reads more than `wall_limit_us` is taken to be wrong, and
  // is followed only up to that limit.
  std::int64_t now_us(std::int64_t wall_limit_us = INT64_MAX) {
    // Read the wall clock first. If it were read second, a pause between the two readings would be counted
    // twice, and log time would stay ahead of the wall clock for good.
    const std::int64_t wall = clock_.wall_us();
    const std::int64_t mono = clock_.mono_us();
    const bool real_speed = started_ && follow_ == Follow::monotonic;
    const std::int64_t passed = real_speed ? mono - mono_at_last_ : 0;
    last_ = std::max({std::min(wall, wall_limit_us), last_ + 1, last_ + passed});
    mono_at_last_ = mono;
    started_ = true;
    publish();
    return last_;
  }
  // Returns how far the next timestamp would be ahead of the wall clock; never negative.
  std::int64_t lead_us() const {
    const std::int64_t ahead = follow_ == Follow::monotonic
                                   ? clock_.mono_us() + ahead_of_mono_.load(std::memory_order_relaxed)
                                   : last_seen_.load(std::memory_order_relaxed);
    return std::max<std::int64_t>(ahead - clock_.wall_us(), 0);
  }

 private:
  void publish() {
    last_seen_.store(last_, std::memory_order_relaxed);
    ahead_of_mono_.store(last_ - (started_ ? mono_at_last_ : clock_.mono_us()), std::memory_order_relaxed);
  }

  Clock& clock_;
  const Follow follow_;
  std::int64_t last_ = 0;
  std::int64_t mono_at_last_ = 0;
  bool started_ = false;
  std::atomic<std::int64_t> last_seen_{0}, ahead_of_mono_{INT64_MIN / 2};
};

}  // namespace queen::broker
