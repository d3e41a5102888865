#include "broker/sequencer/log_clock.h"

#include <gtest/gtest.h>

#include "base/time_units.h"
#include "support/manual_clock.h"

namespace queen::broker::log_clock_test {
namespace {

using Follow = LogClock::Follow;

TEST(LogClock, AdvancesWhenWallClockStepsBack) {
  ManualClock clock;
  LogClock log(clock, Follow::monotonic);
  const std::int64_t before = log.now_us();
  clock.jump_wall(-kHourUs);
  clock.advance(5000);
  EXPECT_EQ(log.now_us(), before + 5000);
  EXPECT_EQ(log.now_us(), before + 5001);
}

TEST(LogClock, DoesNotRunAheadWhenTimePassesBetweenItsReadings) {
  struct PausingClock final : Clock {
    std::int64_t wall_us() override { return now_us += pause_us; }
    std::int64_t mono_us() override { return wall_us(); }
    std::int64_t now_us = kHourUs, pause_us = 5000;
  } clock;
  LogClock log(clock, Follow::monotonic);
  log.now_us();
  clock.pause_us = 0;
  clock.now_us += kSecondUs;
  EXPECT_EQ(log.now_us(), clock.wall_us());
}

TEST(LogClock, ReportsLeadOverWallClock) {
  ManualClock clock;
  LogClock log(clock, Follow::monotonic);
  EXPECT_EQ(log.lead_us(), 0);
  log.now_us();
  EXPECT_EQ(log.lead_us(), 0);
  clock.jump_wall(-kHourUs);
  EXPECT_EQ(log.lead_us(), kHourUs);
  clock.advance(1'000'000);
  EXPECT_EQ(log.lead_us(), kHourUs);
  clock.jump_wall(2 * kHourUs);
  EXPECT_EQ(log.lead_us(), 0);
}

TEST(LogClock, AppliedTimestampCountsAsLead) {
  ManualClock clock;
  LogClock log(clock, Follow::monotonic);
  log.raise(clock.wall_us() + kHourUs);
  EXPECT_EQ(log.lead_us(), kHourUs);
  EXPECT_GT(log.now_us(), clock.wall_us() + kHourUs);
}

// QUEEN_RAFT_CLOCK=wall
TEST(LogClock, WallModeStallsUntilWallClockCatchesUp) {
  ManualClock clock;
  LogClock log(clock, Follow::wall);
  const std::int64_t before = log.now_us();
  clock.jump_wall(-kHourUs);
  clock.advance(5000);
  EXPECT_EQ(log.now_us(), before + 1);
  EXPECT_EQ(log.lead_us(), kHourUs - 5000 + 1);
  clock.jump_wall(2 * kHourUs);
  EXPECT_EQ(log.now_us(), clock.wall_us());
}

}  // namespace
}  // namespace queen::broker::log_clock_test
