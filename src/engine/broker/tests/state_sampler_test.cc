// Tests the series limit, and the pace of the sampler in virtual time.
#include "broker/jobs/state_sampler.h"

#include <gtest/gtest.h>

#include "support/manual_jobs.h"

namespace queen::broker::state_sampler_test {
namespace {

constexpr std::int64_t kIntervalUs = 5'000'000, kStepUs = 300;

std::string names_of(const TopSeries& top) {
  std::string names;
  for (const Series& series : top.largest()) names += series.name;
  return names;
}

TEST(TopSeries, KeepsTheLargestAndCombinesTheRest) {
  TopSeries top(2);
  top.add({.name = "d", .count = 1, .bytes = 10, .age_us = 900});
  top.add({.name = "c", .count = 5, .bytes = 20, .age_us = 100});
  EXPECT_FALSE(top.overflow());
  top.add({.name = "a", .count = 9});
  top.add({.name = "b", .count = 5});
  EXPECT_EQ(names_of(top), "ab");
  ASSERT_TRUE(top.overflow());
  EXPECT_EQ(top.overflow()->count, 6);
  EXPECT_EQ(top.overflow()->bytes, 30);
  EXPECT_EQ(top.overflow()->age_us, 900);
}

TEST(TopSeries, MergeKeepsTheLimitAndTheTotal) {
  TopSeries top(1), other(1);
  top.add({.name = "a", .count = 3});
  other.add({.name = "b", .count = 7});
  other.add({.name = "c", .count = 1});
  top.merge(other);
  EXPECT_EQ(names_of(top), "b");
  EXPECT_EQ(top.overflow()->count, 4);
}

class IdleCountsTest : public ::testing::Test {
 protected:
  IdleCountsTest() { counts_.partitions = 1'000; }
  void begin_applying(machine::Effect effect) {
    machine::Entry entry;
    entry.effects.push_back(std::move(effect));
    idle_.before_apply(entry);
  }

  const store::QueueKey name_{"tenant", "orders"};
  query::QueueCounts counts_;
  IdleCounts idle_;
};

TEST_F(IdleCountsTest, OutlastWritesOfKeys) {
  idle_.keep(name_, counts_);
  begin_applying(machine::KvPut{});
  idle_.after_apply();
  EXPECT_TRUE(idle_.find(name_));
  EXPECT_FALSE(idle_.find({"another", "orders"}));
}

TEST_F(IdleCountsTest, AreDroppedIfAnEntryWasAppliedDuringTheCount) {
  begin_applying(machine::PartitionStartSet{});
  ASSERT_FALSE(idle_.find(name_));
  idle_.after_apply();
  idle_.keep(name_, counts_);
  EXPECT_FALSE(idle_.find(name_));
}

TEST_F(IdleCountsTest, AreNotKeptWhileAGroupHasABacklog) {
  counts_.flows["workers"].backlog.messages = 1;
  idle_.keep(name_, counts_);
  EXPECT_FALSE(idle_.find(name_));
}

class StateSamplerTest : public ::testing::Test {
 protected:
  StateSamplerTest() { runner_.start(Pace::statistics, &StateSampler::run, &sampler_); }

  // Each partition takes kStepUs.
  Task<void> slow_pass(StateSample& sample, TimeSlice& slice) {
    for (; sample.partitions < partitions_; ++sample.partitions) {
      clock_.advance(kStepUs);
      worked_us_ += kStepUs;
      if (slice.spent()) co_await slice.rest();
    }
  }

  ManualClock clock_;
  ManualExecutor executor_{clock_};
  std::uint64_t partitions_ = 3;
  std::int64_t worked_us_ = 0;
  ManualJobs runner_{executor_};
  StateSampler sampler_{std::bind_front(&StateSamplerTest::slow_pass, this), kIntervalUs, 10};
};

TEST_F(StateSamplerTest, UsesTwoPercentOfTheTimeAndPublishesOnlyWholePasses) {
  partitions_ = 10'000;  // 3 s of work
  executor_.run_for(kIntervalUs + 100'000'000);
  EXPECT_NEAR(static_cast<double>(worked_us_), 2'000'000, 10'000);
  EXPECT_EQ(sampler_.latest(), nullptr);
  executor_.run_for(60'000'000);
  ASSERT_NE(sampler_.latest(), nullptr);
  EXPECT_EQ(sampler_.latest()->partitions, 10'000U);
}

TEST_F(StateSamplerTest, WaitsForTheIntervalBetweenPasses) {
  executor_.run_for(3 * kIntervalUs + kIntervalUs / 2);
  EXPECT_EQ(worked_us_, 3 * 3 * kStepUs);
}

TEST_F(StateSamplerTest, AFollowerDoesNotScanAndANewTermBeginsWithoutASample) {
  executor_.run_for(kIntervalUs + kIntervalUs / 2);
  ASSERT_NE(sampler_.latest(), nullptr);
  runner_.jobs.set_leading(false);
  worked_us_ = 0;
  executor_.run_for(2 * kIntervalUs);
  EXPECT_EQ(worked_us_, 0);
  runner_.jobs.set_leading(true);
  executor_.run_ready();
  EXPECT_EQ(sampler_.latest(), nullptr);
  executor_.run_for(kIntervalUs);
  EXPECT_NE(sampler_.latest(), nullptr);
}

}  // namespace
}  // namespace queen::broker::state_sampler_test
