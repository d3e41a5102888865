#include "cron/cron.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/text.h"
#include "base/time_units.h"

namespace queen::cron {
namespace {

std::int64_t at(std::string_view text) {
  return parse_iso_micros(text).value();
}

std::vector<std::string> times_after(std::string_view text, std::string_view zone, std::string_view after,
                                     int count) {
  const Expression expression = Expression::parse(text, zone).value();
  std::vector<std::string> times;
  for (std::int64_t us = at(after); count > 0; --count) {
    us = expression.next_after(us).value();
    times.push_back(iso_micros(us).substr(5, 11));
  }
  return times;
}

using Times = std::vector<std::string>;

TEST(Cron, ASkippedTimeFiresOnceWhenTheGapEnds) {
  EXPECT_EQ(times_after("30 2 * * *", "Europe/Oslo", "2027-03-27T00:00:00Z", 3),
            (Times{"03-27T01:30", "03-28T01:00", "03-29T00:30"}));
  EXPECT_EQ(times_after("*/30 * * * *", "Europe/Oslo", "2027-03-28T00:00:00Z", 3),
            (Times{"03-28T00:30", "03-28T01:00", "03-28T01:30"}));
}

TEST(Cron, ARepeatedTimeFiresOnce) {
  EXPECT_EQ(times_after("30 2 * * *", "Europe/Oslo", "2027-10-30T12:00:00Z", 2),
            (Times{"10-31T00:30", "11-01T01:30"}));
  EXPECT_EQ(times_after("30 * * * *", "Europe/Oslo", "2027-10-31T00:00:00Z", 2),
            (Times{"10-31T00:30", "10-31T02:30"}));
  EXPECT_EQ(times_after("30 2 * * *", "Europe/Oslo", "2027-10-31T01:10:00Z", 1), (Times{"11-01T01:30"}));
}

TEST(Cron, CountingByHoursEqualsCountingOneByOne) {
  // Lord Howe changes by half an hour, and Samoa has skipped a day.
  for (const auto& [zone, day] :
       {std::pair("Europe/Oslo", "2027-03-27T00:00:07Z"), std::pair("Europe/Oslo", "2027-10-30T00:00:00Z"),
        std::pair("Australia/Lord_Howe", "2027-04-02T20:00:00Z"),
        std::pair("Australia/Lord_Howe", "2027-10-01T20:00:00Z"),
        std::pair("Pacific/Apia", "2011-12-29T12:00:00Z"),
        std::pair("Asia/Kathmandu", "2027-01-01T00:00:00Z")}) {
    for (const char* text : {"*/20 */7 * * * *", "10,50 2 * * *", "15 1-3 * * *", "* 59 1,2 * * *"}) {
      const Expression expression = Expression::parse(text, zone).value();
      const std::int64_t from_us = at(day), until_us = from_us + 49 * kHourUs + 754 * kSecondUs;

      Passed expected{.next_us = expression.next_after(from_us)};
      while (expected.next_us.value() <= until_us)
        expected = {expected.count + 1, expected.next_us.value(),
                    expression.next_after(expected.next_us.value())};

      const Passed passed = expression.passed(from_us, until_us);
      EXPECT_EQ(passed.count, expected.count) << text << " in " << zone;
      EXPECT_EQ(passed.last_us, expected.last_us) << text << " in " << zone;
      EXPECT_EQ(passed.next_us, expected.next_us) << text << " in " << zone;
    }
  }
}

TEST(Cron, CountsAYearOfSeconds) {
  const Expression expression = Expression::parse("* * * * * *", "UTC").value();
  EXPECT_EQ(expression.passed(at("2027-01-01T00:00:00Z"), at("2028-01-01T00:00:00Z")).count, 365U * 86'400);
}

TEST(Cron, RefusesWhatIsNoExpressionOrZone) {
  for (const char* text :
       {"", "* * * *", "60 * * * *", "* * * * * * 2030", "@reboot", "every day", "\xff * * * *"})
    EXPECT_FALSE(Expression::parse(text, "UTC")) << text;
  for (const char* zone : {"", "Oslo", "Etc/Unknown", "+01:00", "../etc/passwd"})
    EXPECT_FALSE(Expression::parse("@daily", zone)) << zone;

  EXPECT_FALSE(Expression::parse("0 0 30 2 *", "UTC").value().next_after(at("2027-01-01T00:00:00Z")));
}

}  // namespace
}  // namespace queen::cron
