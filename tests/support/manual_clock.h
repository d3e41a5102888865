// A clock that the test advances explicitly. Not thread-safe.
#pragma once

#include "base/clock.h"

namespace queen {

class ManualClock final : public Clock {
 public:
  explicit ManualClock(std::int64_t wall_us = 1'700'000'000'000'000) : wall_(wall_us) {}
  std::int64_t wall_us() override { return wall_; }
  std::int64_t mono_us() override {
    advance(step_us_);
    return mono_;
  }
  // Advances by `us` at every reading of the monotonic time, so that no two are equal.
  void set_step(std::int64_t us) { step_us_ = us; }
  void advance(std::int64_t us) {
    wall_ += us;
    mono_ += us;
  }
  void jump_wall(std::int64_t us) { wall_ += us; }

 private:
  std::int64_t wall_;
  std::int64_t mono_ = 0;
  std::int64_t step_us_ = 0;
};

}  // namespace queen
