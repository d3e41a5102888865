#include "broker/sequencer/memory_limit.h"

#include <gmock/gmock.h>

namespace queen::broker::memory_limit_test {
namespace {

TEST(MemoryLimit, ClosesAtTheHighMarkAndOpensBelowTheLowOne) {
  std::uint64_t used_mb = 0;
  MemoryLimit memory_limit({100ULL << 20, 85, 75, [&] { return used_mb << 20; }}, Logger(null_log(), "test"));
  const auto closed_at = [&](std::uint64_t mb) {
    used_mb = mb;
    memory_limit.check();
    return memory_limit.reached();
  };
  EXPECT_FALSE(closed_at(84));
  EXPECT_TRUE(closed_at(85));
  EXPECT_THAT(memory_limit.error_text(), ::testing::HasSubstr("85 MiB of its memory limit of 100 MiB"));
  EXPECT_TRUE(closed_at(75));
  EXPECT_FALSE(closed_at(74));
  EXPECT_FALSE(closed_at(84));
}

TEST(MemoryLimit, ACheckpointMayTakeHalfOfTheFreeMemory) {
  std::uint64_t used_mb = 0;
  MemoryLimit memory_limit({100ULL << 20, 80, 70, [&] { return used_mb << 20; }}, Logger(null_log(), "test"));
  const auto budget_mb_at = [&](std::uint64_t mb) {
    used_mb = mb;
    memory_limit.check();
    return memory_limit.checkpoint_budget_bytes() >> 20;
  };
  EXPECT_EQ(budget_mb_at(20), 40U);
  EXPECT_EQ(budget_mb_at(80), 10U);
  EXPECT_EQ(budget_mb_at(120), 10U);
}

TEST(MemoryLimit, NothingIsFreeWhileItIsClosed) {
  std::uint64_t used_mb = 80;
  MemoryLimit memory({100ULL << 20, 85, 75, [&] { return used_mb << 20; }}, Logger(null_log(), "test"));
  memory.check();
  EXPECT_EQ(memory.free_bytes(), 20 << 20);
  used_mb = 85;
  memory.check();
  EXPECT_EQ(memory.free_bytes(), 0);
}

}  // namespace
}  // namespace queen::broker::memory_limit_test
