// Tests that a backlog many times larger than the memory budget is processed within it.
#include <gtest/gtest.h>

#include <ctime>

#include "sink/tests/support/fake_log.h"
#include "sink/window/window_engine.h"

namespace queen::sink::test::window_engine_memory_test {
namespace {

constexpr std::uint64_t kBudget = 200'000, kCallBytes = 16'384;
const std::string kPayload(1000, '1');

// Applies memory pressure as QueueRun does. Checks the buffer after each step and all windows at the end.
void expect_shipped_within_budget(FakeLog& log, std::size_t records) {
  log.tick(100 * kSecond);
  EngineSettings settings = small_windows();
  settings.fetch_calls_max = 1;
  settings.fetch_entries_max = kCallBytes / kFetchEntryBytesMin;
  settings.fetch_call_bytes_max = kCallBytes;
  Driver driver(log, settings);
  for (int step = 0; step < 100'000 && driver.idles == 0; ++step) {
    driver.settle(1);
    ASSERT_LE(driver.engine().buffered_weight(), kBudget + 3 * kCallBytes);
    if (driver.engine().buffered_weight() > kBudget) driver.engine().force_close();
  }
  const auto shipped = driver.all_shipped();
  ASSERT_EQ(shipped.size(), records);
  EXPECT_EQ(std::set(shipped.begin(), shipped.end()).size(), records);
  for (const Shipped& window : driver.windows) {
    EXPECT_TRUE(window.lost.empty());
    EXPECT_TRUE(window.weight >= kBudget / 2 || &window == &driver.windows.back()) << window.weight;
  }
}

// No window can close before each partition was read once, and that alone is ten budgets.
TEST(Backlog, ManyPartitionsStayWithinTheBudget) {
  FakeLog log;
  for (int i = 0; i < 3000; ++i) log.push("p" + std::to_string(i % 500), kPayload);
  expect_shipped_within_budget(log, 3000);
}

// Each read takes the quiet partitions much further in time than the busy one.
TEST(Backlog, SkewedPartitionsStayWithinTheBudget) {
  FakeLog log;
  for (int i = 0; i < 4000; ++i) log.push(i % 4 != 0 ? "busy" : "p" + std::to_string(i % 40), kPayload);
  expect_shipped_within_budget(log, 4000);
}

// Ships one record of each partition in many small steps and windows. Returns the processor time.
std::clock_t ship_partitions(std::size_t count) {
  FakeLog log;
  for (std::size_t i = 0; i < count; ++i) log.push("p" + std::to_string(i));
  log.tick(100 * kSecond);
  EngineSettings settings = small_windows();
  settings.discovery_page = 10;
  settings.fetch_entries_max = 2;
  settings.target_bytes = 4000;
  settings.checkpoint_every = 0;
  Driver driver(log, settings);
  const std::clock_t start = std::clock();
  driver.settle(100'000);
  const std::clock_t time = std::clock() - start;
  const auto shipped = driver.all_shipped();
  EXPECT_EQ(shipped.size(), count);
  EXPECT_EQ(std::set(shipped.begin(), shipped.end()).size(), count);
  EXPECT_GT(driver.windows.size(), count / 50);
  EXPECT_LE(driver.passes.size(), 3U);
  return time;
}

// Linear time gives a factor of 32, and quadratic time one of 1,024.
TEST(Backlog, TakesLinearTimeInItsPartitionsAndFewPasses) {
  const std::clock_t few = ship_partitions(300);
  EXPECT_LT(ship_partitions(32 * 300), 250 * few);
}

TEST(Backlog, OnlyTheStepsThatCloseAWindowAreAnnouncedAsLong) {
  FakeLog log;
  for (int i = 0; i < 100; ++i) log.push("p" + std::to_string(i), kPayload);
  log.tick(100 * kSecond);
  EngineSettings settings = small_windows();
  settings.discovery_page = 10;
  settings.target_bytes = 30'000;
  Driver driver(log, settings);
  for (int step = 0; step < 1000 && driver.idles == 0; ++step) {
    const std::size_t expected = driver.intents + (driver.engine().about_to_close() ? 1 : 0);
    driver.settle(1);
    EXPECT_EQ(driver.intents, expected);
  }
  EXPECT_EQ(driver.windows.size(), 4U);
}

}  // namespace
}  // namespace queen::sink::test::window_engine_memory_test
