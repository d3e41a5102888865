// A clock that the test advances explicitly. Not thread-safe.
#pragma once

#include "base/clock.h"

namespace queen {

class ManualClock final : public Clock {
 public:
  explicit ManualClock(std::int64_t wall_us = 1'700'000'000'000'000) : wall_(wall_us) {}
  std::int64_t wall_us() override { return wall_; }
  std::int64_t mono_us() override { return mono_; }
  void advance(std::int64_t us) {
    wall_ += us;
    mono_ += us;
  }
  void jump_wall(std::int64_t us) { wall_ += us; }

 private:
  std::int64_t wall_;
  std::int64_t mono_ = 0;
};

}  // namespace queen
