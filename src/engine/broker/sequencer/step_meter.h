// Measures the longest recent step of the planner or of apply, for which all other writes have waited.
#pragma once

#include <array>
#include <atomic>
#include <thread>

#include "base/clock.h"

namespace queen::broker {

// Measures the CPU time of the longest recent step of the planner or of apply. Reading a thread's CPU time is
// a system call, so steps that begin within a millisecond on one thread share a reading. A result may
// therefore be up to a millisecond too high.
class StepMeter {
 public:
  // `clock` must outlive the meter.
  explicit StepMeter(Clock& clock) : clock_(clock) {}

  // Call begin() and end() around the work to be measured, on the thread that runs it. Two measurements must
  // not overlap.
  void begin();
  void end();
  // Returns the CPU time of the longest step in this half minute and the one before. Thread-safe.
  std::int64_t longest_us() const;

 private:
  struct Period {
    std::atomic<std::int64_t> number{0}, longest_us{0};
  };

  Clock& clock_;
  std::int64_t began_mono_us_ = 0;
  std::thread::id read_on_;
  std::int64_t read_mono_us_ = 0, read_cpu_us_ = 0;
  std::array<Period, 2> periods_;
};

}  // namespace queen::broker
