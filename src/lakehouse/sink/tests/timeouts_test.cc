#include "sink_runtime/io/timeouts.h"

#include <gtest/gtest.h>

#include <vector>

#include "support/manual_executor.h"

namespace queen::sink::timeouts_test {
namespace {

TEST(Timeouts, ExpireAtMostATenthLateUnlessCancelled) {
  ManualClock clock;
  ManualExecutor executor{clock};
  Timeouts timeouts(executor);
  std::vector<int> expired;
  const auto held = std::make_shared<int>();

  const Timeouts::Handle first = timeouts.add(1000, [&] { expired.push_back(1); });
  timeouts.add(1000, [&, held] { expired.push_back(2); }).cancel();
  timeouts.add(1000, [&] { timeouts.add(1000, [&] { expired.push_back(3); }); });
  EXPECT_EQ(held.use_count(), 1);

  executor.run_for(999);
  EXPECT_TRUE(expired.empty());
  executor.run_for(101);
  EXPECT_EQ(expired, std::vector{1});

  first.cancel();
  executor.run_for(1100);
  EXPECT_EQ(expired, (std::vector{1, 3}));
}

}  // namespace
}  // namespace queen::sink::timeouts_test
