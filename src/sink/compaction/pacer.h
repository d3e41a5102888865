// Slows compaction down while other threads need the processor. A low priority is not enough: on two busy
// cores, even a thread of the idle scheduling class raised the p99 latency of pushes by half.
#pragma once

#include <cstdint>

namespace queen::sink {

// Chooses the size and the time of the steps of all merges of a node. Not thread-safe.
class Pacer {
 public:
  static constexpr std::int64_t kSlowdown = 10;  // under contention, the steps get one part in this of a core
  // Of records. Long steps cost less, because they seldom change threads. A short one delays a request less.
  static constexpr std::uint64_t kLongStepBytes = 4 << 20, kShortStepBytes = 128 << 10;

  // A step never blocks, so beyond its CPU time it waited for a core. A simulated step takes no time.
  struct Step {
    std::int64_t posted_at_us = 0, ended_at_us = 0;  // monotonic
    std::int64_t cpu_us = 0;
  };
  void record(const Step& step);

  std::uint64_t step_bytes() const { return contended() ? kShortStepBytes : kLongStepBytes; }
  // The monotonic time before which no step should start.
  std::int64_t next_step_at_us() const { return next_step_at_us_; }

 private:
  bool contended() const;

  std::int64_t ran_us_ = 0, waited_us_ = 0;  // sums that decay exponentially
  std::int64_t next_step_at_us_ = 0;
};

}  // namespace queen::sink
