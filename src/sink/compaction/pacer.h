// Slows compaction down while other threads need the processor. A low priority is not enough: on two busy
// cores, even a thread of the idle scheduling class raised the p99 latency of pushes by half.
#pragma once

#include <cstdint>

#include "base/clock.h"

namespace queen::sink {

// Turns the cost of steps that never block into pauses. Not thread-safe.
class Pacer {
 public:
  static constexpr std::int64_t kSlowdown = 8;  // under contention, the steps get one part in this of a core

  // Runs a step on this thread, and records it.
  template <class Step>
  auto run(Clock& clock, const Step& step) {
    const std::int64_t began_us = clock.mono_us(), used_us = clock.thread_cpu_us();
    auto result = step();
    record(clock.mono_us() - began_us, clock.thread_cpu_us() - used_us);
    return result;
  }

  // What a step took beyond its CPU time, it waited for a core. A simulated step takes no time and no pause.
  void record(std::int64_t elapsed_us, std::int64_t cpu_us);
  // Returns the pause for the steps since the last call: 0 unless recent steps had to wait.
  std::int64_t take_pause_us();

 private:
  std::int64_t ran_us_ = 0, waited_us_ = 0;  // sums that decay exponentially
  std::int64_t pause_us_ = 0;
};

}  // namespace queen::sink
