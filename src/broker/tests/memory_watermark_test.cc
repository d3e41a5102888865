#include "broker/pipeline/memory_watermark.h"

#include <gmock/gmock.h>

#include "broker/tests/test_broker.h"

namespace queen::broker::memory_watermark_test {
namespace {

TEST(MemoryWatermark, ClosesAtTheHighMarkAndOpensBelowTheLowOne) {
  std::uint64_t used_mb = 0;
  MemoryWatermark watermark({100ULL << 20, 85, 75, [&] { return used_mb << 20; }},
                            Logger(null_log(), "test"));
  const auto closed_at = [&](std::uint64_t mb) {
    used_mb = mb;
    watermark.check();
    return watermark.closed();
  };
  EXPECT_FALSE(closed_at(84));
  EXPECT_TRUE(closed_at(85));
  EXPECT_THAT(watermark.error_text(), ::testing::HasSubstr("85 MiB of its memory limit of 100 MiB"));
  EXPECT_TRUE(closed_at(75));
  EXPECT_FALSE(closed_at(74));
  EXPECT_FALSE(closed_at(84));
}

TEST(MemoryWatermark, ACheckpointMayTakeHalfOfTheFreeMemory) {
  std::uint64_t used_mb = 0;
  MemoryWatermark watermark({100ULL << 20, 80, 70, [&] { return used_mb << 20; }},
                            Logger(null_log(), "test"));
  const auto budget_mb_at = [&](std::uint64_t mb) {
    used_mb = mb;
    watermark.check();
    return watermark.checkpoint_budget_bytes() >> 20;
  };
  EXPECT_EQ(budget_mb_at(20), 40U);
  EXPECT_EQ(budget_mb_at(80), 10U);
  EXPECT_EQ(budget_mb_at(120), 10U);
}

TEST(MemoryWatermark, AHeldReservationOutlastsACheck) {
  MemoryWatermark memory({100ULL << 20, 85, 75, [] { return 10ULL << 20; }}, Logger(null_log(), "test"));
  auto held = memory.reserve_until_released(50 << 20);
  ASSERT_TRUE(held);
  memory.check();
  EXPECT_FALSE(memory.reserve(50 << 20));
  held->reset();
  EXPECT_TRUE(memory.reserve(50 << 20));
}

TEST(MemoryWatermark, LargeDeadLettersNeedFreeMemoryEvenBelowTheHighMark) {
  const auto dead_letter_600_kb = [](std::uint64_t used_mb) {
    testing::TestBroker node(true, {10ULL << 20, 85, 75, [used_mb] { return used_mb << 20; }});
    for (int partition = 0; partition < 10; ++partition)
      node.push("q", std::to_string(partition), {std::string(30'000, 'x')});  // as its id and in its payload
    const PopResponse popped = node.pop("q", "g");
    return node.try_ack("g", popped, machine::AckStatus::dlq);
  };
  EXPECT_TRUE(dead_letter_600_kb(5));
  const auto rejected = dead_letter_600_kb(8);
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, "memory_pressure");
  EXPECT_THAT(rejected.error().error, ::testing::HasSubstr("storing the dead letters needs 4 MiB"));
}

}  // namespace
}  // namespace queen::broker::memory_watermark_test
