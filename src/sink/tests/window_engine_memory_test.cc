// Tests that a backlog many times larger than the memory budget is processed within it.
#include <gtest/gtest.h>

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

}  // namespace
}  // namespace queen::sink::test::window_engine_memory_test
