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
};

class SystemClock final : public Clock {
 public:
  std::int64_t wall_us() override;
  std::int64_t mono_us() override;
};

}  // namespace queen
