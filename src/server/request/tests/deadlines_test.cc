#include "request/deadlines.h"

#include <gtest/gtest.h>

#include "base/time_units.h"
#include "support/manual_executor.h"

namespace queen::request::deadlines_test {
namespace {

TEST(Deadlines, ShortDeadlinesBesideALongOneDoNotMultiplyTimers) {
  ManualClock clock;
  ManualExecutor executor(clock);
  Deadlines deadlines(executor);
  int fired = 0;
  const auto long_one = deadlines.add(clock.mono_us() + kMinuteUs, [&] { ++fired; });
  for (int i = 0; i < 100; ++i) {
    const auto short_one = deadlines.add(clock.mono_us() + kMsUs, [&] { ++fired; });
    executor.run_for(2 * kMsUs);
  }
  clock.advance(kMinuteUs);
  EXPECT_EQ(executor.run_ready(), 1U);
  EXPECT_EQ(fired, 101);
}

}  // namespace
}  // namespace queen::request::deadlines_test
