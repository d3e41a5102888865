
#include "api/ignored_input.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "base/time_units.h"

namespace queen::api {
namespace {

TEST(IgnoredNames, AreDistinctBoundedAndSafeInAHeader) {
  IgnoredInput ignored;
  ignored.add("query", "a\r\n,\xFF");
  ignored.add("query", "a\r\n,\xFF");
  ignored.add("body", std::string(1000, 'x'));
  EXPECT_EQ(ignored.joined(), "query.a%0D%0A%2C%FF, body." + std::string(64, 'x'));
  for (int i = 0; i < 100; ++i) ignored.add("body", std::to_string(i));
  EXPECT_EQ(std::ranges::count(ignored.joined(), ','), 15);
}

TEST(IgnoredWarnings, AreLimitedPerHour) {
  WarningLimiter limiter;
  EXPECT_TRUE(limiter.admit("a", 0));
  EXPECT_FALSE(limiter.admit("a", kHourUs - 1));
  for (int i = 1; i < 70; ++i) EXPECT_EQ(limiter.admit(std::to_string(i), kHourUs - 1), i < 64) << i;
  EXPECT_TRUE(limiter.admit("a", kHourUs));
}

}  // namespace
}  // namespace queen::api
