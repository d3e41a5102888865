#include "sink/compaction/pacer.h"

#include <gtest/gtest.h>

namespace queen::sink::pacer_test {

// Returns the pause after the last of 100 steps of 4 ms of CPU time.
std::int64_t pause_after_steps(Pacer& pacer, std::int64_t elapsed_us) {
  std::int64_t pause_us = 0;
  for (int step = 0; step < 100; ++step) {
    pacer.record(elapsed_us, 4000);
    pause_us = pacer.take_pause_us();
  }
  return pause_us;
}

TEST(Pacer, PausesOnlyWhileStepsWaitForACore) {
  Pacer pacer;
  EXPECT_EQ(pause_after_steps(pacer, 4100), 0);
  EXPECT_EQ(pause_after_steps(pacer, 6000) + 6000, Pacer::kSlowdown * 4000);
  EXPECT_EQ(pacer.take_pause_us(), 0);
  EXPECT_EQ(pause_after_steps(pacer, 4100), 0);
}

TEST(Pacer, DoesNotSlowStepsThatGetLessThanTheirShare) {
  Pacer pacer;
  EXPECT_EQ(pause_after_steps(pacer, 100'000), 0);
}

TEST(Pacer, IgnoresOneStall) {
  Pacer pacer;
  pause_after_steps(pacer, 4000);
  pacer.record(20'000, 4000);
  EXPECT_EQ(pacer.take_pause_us(), 0);
}

TEST(Pacer, NeverPausesInSimulatedTime) {
  Pacer pacer;
  EXPECT_EQ(pause_after_steps(pacer, 0), 0);
}

}  // namespace queen::sink::pacer_test
