#include "sink/compaction/pacer.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace queen::sink::pacer_test {

struct PacerTest : testing::Test {
  static constexpr std::int64_t kCpuUs = 1000;

  // Runs a step of each merge at once, and returns the time until the next ones start.
  std::int64_t step(std::int64_t elapsed_us, int merges = 1) {
    const std::int64_t began_us = now_us;
    for (int i = 0; i < merges; ++i)
      pacer.record({now_us, now_us + elapsed_us, std::min(kCpuUs, elapsed_us)});
    now_us = std::max(now_us + elapsed_us, pacer.next_step_at_us());
    return now_us - began_us;
  }
  std::int64_t steady_period(std::int64_t elapsed_us, int merges = 1) {
    for (int i = 0; i < 300; ++i) step(elapsed_us, merges);
    return step(elapsed_us, merges);
  }

  Pacer pacer;
  std::int64_t now_us = 0;
};

TEST_F(PacerTest, StepsAreShortAndRareOnlyWhileTheyWaitForACore) {
  EXPECT_EQ(steady_period(1200), 1200);
  EXPECT_EQ(steady_period(2000), Pacer::kSlowdown * kCpuUs);
  EXPECT_EQ(pacer.step_bytes(), Pacer::kShortStepBytes);
  EXPECT_EQ(steady_period(1200), 1200);
  EXPECT_EQ(pacer.step_bytes(), Pacer::kLongStepBytes);
}

TEST_F(PacerTest, MergesDivideTheShare) {
  EXPECT_EQ(steady_period(2000, 3), 3 * Pacer::kSlowdown * kCpuUs);
}

TEST_F(PacerTest, DoesNotSlowStepsThatGetLessThanTheirShare) {
  EXPECT_EQ(steady_period(100'000), 100'000);
}

TEST_F(PacerTest, IgnoresOneStall) {
  steady_period(kCpuUs);
  step(100'000);
  EXPECT_EQ(step(kCpuUs), kCpuUs);
}

TEST_F(PacerTest, NeverPausesInSimulatedTime) {
  EXPECT_EQ(steady_period(0), 0);
}

}  // namespace queen::sink::pacer_test
