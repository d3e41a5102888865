// Time is passed in. µs throughout.
#pragma once

#include <cstdint>

namespace queen {

class Clock {
 public:
  virtual ~Clock() = default;
  // µs since the epoch (UTC); may jump. Thread-safe.
  virtual std::int64_t wall_us() = 0;
  // µs since some start; never goes back. Thread-safe.
  virtual std::int64_t mono_us() = 0;
};

class SystemClock final : public Clock {
 public:
  std::int64_t wall_us() override;
  std::int64_t mono_us() override;
};

}  // namespace queen
