#include "base/crash_points.h"

#include <gtest/gtest.h>

#include <csignal>
#include <string>
#include <vector>

namespace queen::crash_points_test {
namespace {

struct Fixture {
  std::vector<std::string> fired;
  CrashPoints points{[this](std::string_view point) { fired.emplace_back(point); }};
};

TEST(CrashPoints, FiresOnlyOnNthHit) {
  Fixture fixture;
  ASSERT_TRUE(fixture.points.arm("log.appended:2, seg.rolled"));
  fixture.points.reach(CrashPoint::log_appended);
  fixture.points.reach(CrashPoint::log_flushed);
  EXPECT_TRUE(fixture.fired.empty());
  fixture.points.reach(CrashPoint::log_appended);
  EXPECT_EQ(fixture.fired, std::vector<std::string>{"log.appended"});
  fixture.points.reach(CrashPoint::log_appended);
  fixture.points.reach(CrashPoint::seg_rolled);
  EXPECT_EQ(fixture.fired, (std::vector<std::string>{"log.appended", "seg.rolled"}));
}

TEST(CrashPoints, EveryPointCanBeArmedByItsName) {
  for (std::size_t i = 0; i < kCrashPoints; ++i) {
    Fixture fixture;
    const auto point = static_cast<CrashPoint>(i);
    ASSERT_TRUE(fixture.points.arm(name_of(point))) << name_of(point);
    fixture.points.reach(point);
    EXPECT_EQ(fixture.fired, std::vector<std::string>{std::string(name_of(point))});
  }
}

TEST(CrashPoints, InvalidSpecErrorListsAllPoints) {
  for (const char* list :
       {"log.apended", "log.appended:0", "log.appended:x", "log.appended,,", ":1", "a:1:2"}) {
    Fixture fixture;
    const auto armed = fixture.points.arm(list);
    ASSERT_FALSE(armed) << list;
    for (std::size_t i = 0; i < kCrashPoints; ++i)
      EXPECT_NE(armed.error().what.find(name_of(static_cast<CrashPoint>(i))), std::string::npos) << list;
  }
}

TEST(CrashPointsDeathTest, PrintsPointAndKillsProcess) {
  EXPECT_EXIT(kill_this_process("log.appended"), testing::KilledBySignal(SIGKILL),
              "fault: crash point log.appended fired");
}

}  // namespace
}  // namespace queen::crash_points_test
