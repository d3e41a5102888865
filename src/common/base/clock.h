// Injectable time source.
#pragma once

#include <cstdint>

namespace queen {

class Clock {
 public:
  virtual ~Clock() = default;
  // Returns microseconds since the Unix epoch. May jump. Thread-safe.
  virtual std::int64_t wall_us() = 0;
  // Returns monotonic microseconds since an unspecified origin. Thread-safe.
  virtual std::int64_t mono_us() = 0;
  // Returns the microseconds for which the calling thread has run. By default it never waits for a core.
  virtual std::int64_t thread_cpu_us() { return mono_us(); }
};

class SystemClock final : public Clock {
 public:
  std::int64_t wall_us() override;
  std::int64_t mono_us() override;
  std::int64_t thread_cpu_us() override;
};

}  // namespace queen
