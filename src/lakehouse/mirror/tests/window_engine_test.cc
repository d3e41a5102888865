// Tests window closing, reads and discovery.
#include "mirror/window/window_engine.h"

#include <gtest/gtest.h>

#include "mirror/tests/support/fake_log.h"

namespace queen::sink::test::window_engine_test {
namespace {

using Pairs = std::vector<std::pair<std::string, std::uint64_t>>;

TEST(WindowEngine, ShipsAFirstWindowFromTheStartOfItsHour) {
  FakeLog log;
  log.push("cust-2");
  log.push("cust-1");
  log.push("cust-2");
  Driver driver(log, small_windows());
  driver.settle();
  EXPECT_TRUE(driver.windows.empty());  // younger than the guard
  driver.idle_for(10 * kSecond);
  ASSERT_EQ(driver.windows.size(), 1U);
  EXPECT_EQ(driver.windows[0].bounds.t_start, kEpoch);
  EXPECT_EQ(driver.windows[0].records, (Pairs{{"cust-1", 0}, {"cust-2", 0}, {"cust-2", 1}}));
  EXPECT_EQ(driver.engine().status().k, 1U);
}

// The pass's safeTime counts, not a newer one.
TEST(WindowEngine, NeverClosesAboveTheSafeTimeOfTheLastCompletePassLessTheGuard) {
  FakeLog log;
  log.pinned_safe = log.now + 20 * kSecond;
  log.push("a");
  log.tick(100 * kSecond);
  log.push("a");
  Driver driver(log, small_windows());
  driver.engine().force_close();
  driver.settle();
  ASSERT_EQ(driver.windows.size(), 1U);
  EXPECT_EQ(driver.windows[0].bounds.t_end, *log.pinned_safe - driver.settings().guard_us);
  EXPECT_EQ(driver.windows[0].records, (Pairs{{"a", 0}}));
}

TEST(WindowEngine, AWindowEndsAtTheFrontier) {
  FakeLog log;
  log.push("a");
  const auto second = log.push("b");
  log.push("a");
  log.tick(100 * kSecond);
  log.records_per_response = 1;
  Driver driver(log, small_windows());
  driver.settle(2);  // discovery, and one read

  driver.engine().force_close();
  driver.settle();
  ASSERT_EQ(driver.windows.size(), 2U);
  EXPECT_EQ(driver.windows[0].bounds.t_end, second);
  EXPECT_EQ(driver.all_shipped(), (Pairs{{"a", 0}, {"a", 1}, {"b", 0}}));
}

TEST(WindowEngine, KnowsALossOnlyOnceTheFrontierHasPassedItsPartition) {
  FakeLog log;
  const auto removed = log.push("a");
  log.push("b");
  log.push("b");
  log.push("a");
  log.tick(100 * kSecond);
  log.records_per_response = 1;
  Driver driver(log, small_windows());
  driver.settle(1);  // discovery
  log.trim("a", 1);
  driver.settle(1);  // one read

  driver.engine().force_close();
  driver.run_to<DiscoverAction>();
  driver.perform();
  ASSERT_GT(driver.windows.at(0).bounds.t_end, removed);
  EXPECT_EQ(driver.engine().uncommitted_lost(), 0U);
  EXPECT_LE(driver.engine().losses_known_before().value(), removed);

  driver.idle_for(20 * kSecond);
  EXPECT_EQ(driver.windows.back().lost.size(), 1U);
  EXPECT_GE(driver.engine().losses_known_before().value(), driver.windows.back().bounds.t_end);
}

TEST(WindowEngine, StepsOverSilentHoursAndCrossesNoBoundary) {
  FakeLog log;
  log.push("a");
  log.tick(5 * kHour);
  log.push("a");
  log.tick(60 * kSecond);
  Driver driver(log, small_windows());
  driver.settle();
  driver.idle_for(100 * kSecond);
  ASSERT_EQ(driver.windows.size(), 2U);
  EXPECT_GE(driver.windows[1].bounds.t_start - driver.windows[0].bounds.t_end, 4 * kHour);
  for (const Shipped& window : driver.windows) {
    EXPECT_FALSE(window.records.empty());
    EXPECT_LE(window.bounds.t_end, *next_boundary(Align::hour, window.bounds.t_start));
  }
  EXPECT_EQ(driver.windows[0].bounds.t_end, kEpoch + kHour);
  EXPECT_EQ(driver.windows[1].bounds.t_start, kEpoch + 5 * kHour);
}

TEST(WindowEngine, SizeCloseReachesTheTargetAndEndsAtARecord) {
  FakeLog log;
  std::set<std::int64_t> timestamps;
  for (int i = 0; i < 100; ++i)
    timestamps.insert(log.push("p" + std::to_string(i % 3), std::string(100, '1')));
  log.tick(20 * kSecond);
  auto settings = small_windows();
  settings.target_bytes = 4000;
  settings.max_window_us = kHour;
  Driver driver(log, settings);
  driver.settle();
  ASSERT_GT(driver.windows.size(), 2U);
  for (std::size_t i = 0; i + 1 < driver.windows.size(); ++i) {
    EXPECT_GE(driver.windows[i].weight, settings.target_bytes);
    EXPECT_LT(driver.windows[i].weight, settings.target_bytes + 300);
    EXPECT_TRUE(timestamps.contains(driver.windows[i].bounds.t_end)) << i;
    EXPECT_EQ(driver.windows[i].bounds.t_end, driver.windows[i + 1].bounds.t_start);
  }
}

TEST(WindowEngine, AnAgeCloseComesFarBelowTheTarget) {
  FakeLog log;
  log.push("a");
  Driver driver(log, small_windows());
  driver.settle();
  driver.idle_for(10 * kSecond);
  ASSERT_EQ(driver.windows.size(), 1U);
  log.push("a");
  driver.idle_for(50 * kSecond);
  EXPECT_EQ(driver.windows.size(), 1U);
  driver.idle_for(20 * kSecond);
  EXPECT_EQ(driver.windows.size(), 2U);
}

// While an old backlog is being read, windows close only by size or at a boundary.
TEST(WindowEngine, AnAgeCloseWaitsForABacklogThatIsBeingRead) {
  FakeLog log;
  for (int i = 0; i < 200; ++i) log.push("p" + std::to_string(i % 7));
  log.tick(200 * kSecond);
  log.records_per_response = 2;
  Driver driver(log, small_windows());
  driver.settle();
  ASSERT_EQ(driver.windows.size(), 1U);
  EXPECT_EQ(driver.windows[0].records.size(), 200U);
}

TEST(WindowEngine, APartitionWithoutARecordEmitsNothingAndIdles) {
  FakeLog log;
  log.make("empty");
  Driver driver(log, small_windows());
  driver.settle();
  driver.idle_for(3 * kHour, 60 * kSecond);
  EXPECT_TRUE(driver.windows.empty());
  EXPECT_EQ(driver.reads, 0U);
  EXPECT_GT(driver.idles, 100U);
  EXPECT_LT(driver.engine().status().lag_us.value_or(kHour), 120 * kSecond);
}

TEST(WindowEngine, AStalePositionCostsNoReadAndShipsNothingTwice) {
  FakeLog log;
  for (int i = 0; i < 10; ++i) log.push("a");
  log.tick(70 * kSecond);
  auto settings = small_windows();
  settings.checkpoint_every = 0;
  Driver driver(log, settings);
  driver.settle();
  ASSERT_EQ(driver.all_shipped().size(), 10U);
  driver.checkpoint = Checkpoint{1, driver.committed->t_end, {{"a", 0, std::nullopt}}};
  driver.restart();
  log.push("a");
  driver.idle_for(80 * kSecond);
  EXPECT_EQ(log.records_read, 11U);
  EXPECT_TRUE(driver.fetches.empty());
  ASSERT_EQ(driver.all_shipped().size(), 11U);
  EXPECT_EQ(driver.all_shipped().back().second, 10U);
}

TEST(WindowEngine, ColdPartitionsAreListedOnceAndNeverRead) {
  FakeLog log;
  for (int i = 0; i < 2'000; ++i) log.push("cold" + std::to_string(i));
  log.tick(60 * kSecond);
  auto settings = small_windows();
  settings.start = StartFrom::latest;
  Driver driver(log, settings);
  driver.settle();

  for (int round = 0; round < 40; ++round) {
    for (int i = 0; i < 10; ++i) log.push("hot" + std::to_string(i));
    driver.idle(5 * kSecond);
  }
  EXPECT_GT(driver.windows.size(), 1U);
  EXPECT_EQ(log.rows_listed, 2'000U + 400);
  EXPECT_EQ(log.records_read, 400U);
  EXPECT_EQ(log.entries_fetched, 0U);
}

TEST(WindowEngine, ACaughtUpPartitionIsNotReadAgainUntilDiscoveryNamesIt) {
  FakeLog log;
  log.push("a");
  Driver driver(log, small_windows());
  driver.settle();
  const auto reads = driver.reads;
  driver.idle_for(30 * kSecond);
  EXPECT_EQ(driver.reads, reads);
  log.push("a");
  driver.settle();
  EXPECT_EQ(driver.reads, reads);
  driver.idle(2 * kSecond);
  EXPECT_EQ(driver.reads, reads + 1);
}

TEST(WindowEngine, APassListsOnlyWhatWasWrittenSinceThePreviousOne) {
  FakeLog log;
  for (int i = 0; i < 25; ++i) log.push("p" + std::to_string(i));
  auto settings = small_windows();
  settings.discovery_page = 10;
  Driver driver(log, settings);
  driver.settle();
  EXPECT_EQ(driver.engine().status().swept_partitions, 25U);
  EXPECT_EQ(driver.passes.back().since_us, std::nullopt);

  const std::int64_t written_at = log.push("p3");
  driver.idle(kSecond);
  EXPECT_EQ(driver.passes.back().since_us, written_at);
  driver.idle_for(80 * kSecond);
  EXPECT_EQ(log.rows_listed, 26U);
}

TEST(WindowEngine, CommitsWhilePartitionsAreCreatedFasterThanTheyAreRead) {
  FakeLog log;
  auto settings = small_windows();
  settings.discovery_page = 2;
  Driver driver(log, settings);
  driver.settle();
  for (int step = 0; step < 200; ++step) {
    while (log.order.size() < 10 + 2 * log.records_read && log.order.size() < 1000)
      log.push("p" + std::to_string(log.order.size()));
    log.tick(kSecond);
    driver.take();
    driver.perform();
  }
  EXPECT_FALSE(driver.windows.empty());
}

TEST(WindowEngine, AnIdleWaitPrecedesACadencePass) {
  FakeLog log;
  log.push("a");
  Driver driver(log, small_windows());
  driver.settle();
  EXPECT_EQ(driver.trace, (std::vector<std::string>{"discover", "read", "idle"}));
  driver.idle(kSecond);
  EXPECT_EQ(driver.trace, (std::vector<std::string>{"discover", "read", "idle", "discover", "idle"}));
}

TEST(WindowEngine, AFailedPageStartsThePassAgain) {
  FakeLog log;
  for (int i = 0; i < 5; ++i) log.push("p" + std::to_string(i));
  auto settings = small_windows();
  settings.discovery_page = 2;
  Driver driver(log, settings);
  driver.settle(1);
  EXPECT_EQ(driver.run_to<DiscoverAction>().request.after, "2");
  driver.pending.reset();
  driver.engine().on_discovery_failed();
  EXPECT_EQ(driver.run_to<DiscoverAction>().request.after, "");
  driver.settle();
  EXPECT_EQ(driver.engine().status().swept_partitions, 5U);
}

TEST(WindowEngine, AnUnknownQueueIsTerminal) {
  FakeLog log;
  log.push("a");
  Driver by_discovery(log, small_windows());
  log.exists = false;
  by_discovery.settle();
  EXPECT_TRUE(by_discovery.engine().missing());
  log.exists = true;

  Driver by_read(log, small_windows());
  by_read.run_to<ReadAction>();
  log.exists = false;
  by_read.settle();
  EXPECT_EQ(by_read.engine().uncommitted_lost(), 1U);
  by_read.idle_for(10 * kSecond);
  EXPECT_EQ(by_read.engine().status().k, 1U) << "a window names the loss first";
  EXPECT_TRUE(by_read.engine().missing());
  EXPECT_FALSE(by_read.engine().next_action());
}

TEST(WindowEngine, AFailingReadIsRetriedAndOnlyOlderRecordsAreCommitted) {
  FakeLog log;
  log.push("before");
  log.push("bad");
  log.push("after");
  log.tick(100 * kSecond);
  log.damaged = {"bad"};
  Driver driver(log, small_windows());
  driver.settle();
  const auto before = driver.reads;
  driver.idle_for(100 * kSecond);
  EXPECT_EQ(driver.all_shipped(), (Pairs{{"before", 0}}));
  EXPECT_EQ(driver.reads, before + 50) << "once for each idle wait";

  log.damaged.clear();
  driver.idle(2 * kSecond);
  EXPECT_EQ(driver.all_shipped().size(), 3U);
}

TEST(WindowEngine, AForcedCloseIsEarlyButLegal) {
  FakeLog log;
  log.push("a");
  log.tick(70 * kSecond);
  Driver driver(log, small_windows());
  driver.settle();
  ASSERT_EQ(driver.windows.size(), 1U);
  log.push("a");
  driver.idle(10 * kSecond);
  EXPECT_EQ(driver.windows.size(), 1U);
  const auto safe = *driver.engine().status().safe_time;
  driver.engine().force_close();
  driver.idle(0);
  ASSERT_EQ(driver.windows.size(), 2U);
  EXPECT_EQ(driver.windows[1].bounds.t_end, safe - driver.settings().guard_us);
  driver.engine().force_close();  // nothing to close: nothing happens, now or later
  driver.idle(0);
  log.push("a");
  driver.idle(10 * kSecond);
  EXPECT_EQ(driver.windows.size(), 2U);
}

TEST(WindowEngine, LagOfAnIdleQueueStaysSmallAndPendingRecordsHoldIt) {
  FakeLog log;
  log.push("a");
  Driver driver(log, small_windows());
  driver.settle();
  driver.idle_for(70 * kSecond);
  for (int i = 0; i < 1500; ++i) {  // fifty windows' time
    driver.idle(2 * kSecond);
    ASSERT_LE(driver.engine().status().lag_us.value(), 10 * kSecond);
  }
  EXPECT_EQ(driver.windows.size(), 1U);
  // A record younger than a window that began long ago ships as soon as the guard allows; one right after it
  // waits.
  log.push("a");
  driver.idle_for(10 * kSecond);
  ASSERT_EQ(driver.windows.size(), 2U);
  log.push("a");
  driver.idle_for(30 * kSecond);
  EXPECT_GT(driver.engine().status().lag_us.value(), 30 * kSecond);
  driver.idle_for(40 * kSecond);
  EXPECT_EQ(driver.windows.size(), 3U);
  EXPECT_LE(driver.engine().status().lag_us.value(), 20 * kSecond);
}

TEST(WindowEngine, ForgetsARemovedPartitionOnceItsRecordsAreCommitted) {
  FakeLog log;
  log.push("gone");
  log.push("stays");
  Driver driver(log, small_windows());
  driver.settle();
  EXPECT_EQ(driver.engine().status().partitions, 2U);
  log.remove("gone");
  driver.idle(kSecond);
  EXPECT_EQ(driver.engine().status().partitions, 2U);
  driver.idle_for(66 * kSecond);
  EXPECT_EQ(driver.all_shipped().size(), 2U);
  EXPECT_EQ(driver.engine().status().partitions, 1U);
}

TEST(WindowEngine, ANarrowPaceDoesNotReadWhatIsTooRecentForAWindow) {
  FakeLog log;
  for (int i = 0; i < 5; ++i) log.push("old");
  log.tick(70 * kSecond);
  log.push("recent");
  log.records_per_response = 1;
  Driver driver(log, small_windows());
  driver.engine().set_read_pace(WindowEngine::ReadPace::narrow);
  driver.settle();
  EXPECT_EQ(driver.all_shipped().size(), 5U);
  EXPECT_EQ(log.records_read, 5U);
}

}  // namespace
}  // namespace queen::sink::test::window_engine_test
