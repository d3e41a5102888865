#include "base/async/give_way.h"

#include <gtest/gtest.h>

namespace queen {
namespace {

// Returns the share of a minute that a busy thread spends in yields, if each of them takes `wait`.
double share_spent_in_yields(std::chrono::microseconds wait) {
  const YieldSchedule::Time start{std::chrono::hours(1)};
  YieldSchedule schedule;
  YieldSchedule::Time now = start;
  std::chrono::duration<double> waited{};

  for (; now < start + std::chrono::minutes(1); now += std::chrono::microseconds(10)) {
    if (!schedule.is_due(now)) continue;
    schedule.yielded(now, now + wait);
    now += wait;
    waited += wait;
  }
  return waited / (now - start);
}

TEST(YieldSchedule, AThreadYieldsAfterEvery100MicrosecondsOfWork) {
  EXPECT_NEAR(share_spent_in_yields(std::chrono::microseconds(1)), 0.01, 0.001);
}

TEST(YieldSchedule, OnSaturatedCoresYieldsTakeATenthOfTheTime) {
  EXPECT_NEAR(share_spent_in_yields(std::chrono::milliseconds(60)), 0.1, 0.005);
}

TEST(YieldSchedule, OneLongWaitDoesNotStopTheYields) {
  const YieldSchedule::Time start{std::chrono::hours(1)};
  YieldSchedule schedule;
  schedule.yielded(start, start + std::chrono::milliseconds(60));
  EXPECT_TRUE(schedule.is_due(start + std::chrono::milliseconds(61)));
}

}  // namespace
}  // namespace queen
