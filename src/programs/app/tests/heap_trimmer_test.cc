#include "app/heap_trimmer.h"

#include <gtest/gtest.h>

namespace queen::app::heap_trimmer_test {
namespace {

constexpr std::uint64_t kMiB = 1ULL << 20;

struct Heap {
  std::uint64_t resident = 100 * kMiB;
  std::uint64_t after_trim = 100 * kMiB;
  int trims = 0;
  HeapTrimmer trim{[this] { return resident; },
                   [this] {
                     ++trims;
                     resident = after_trim;
                   }};
};

TEST(HeapTrimmer, WaitsForTheGrowthToEnd) {
  Heap heap;
  EXPECT_FALSE(heap.trim.tick());
  heap.resident = 150 * kMiB;
  EXPECT_FALSE(heap.trim.tick());  // growing
  heap.after_trim = 120 * kMiB;
  EXPECT_TRUE(heap.trim.tick());  // no longer growing
  EXPECT_FALSE(heap.trim.tick());
  EXPECT_EQ(heap.trims, 1);
}

TEST(HeapTrimmer, TrimsDuringLargeGrowth) {
  Heap heap;
  heap.trim.tick();
  heap.after_trim = 180 * kMiB;
  heap.resident = 190 * kMiB;  // grew by more than 25% plus 64 MiB
  EXPECT_TRUE(heap.trim.tick());
}

TEST(HeapTrimmer, TrimsSmallGrowthOnceAMinute) {
  Heap heap;
  heap.trim.tick();
  for (int second = 2; second <= 150; ++second) {
    heap.resident = 110 * kMiB;
    EXPECT_EQ(heap.trim.tick(), second % 60 == 0) << second;
  }
}

TEST(HeapTrimmer, IgnoresGrowthOfAFewPercent) {
  Heap heap;
  heap.trim.tick();
  heap.resident = 103 * kMiB;
  for (int i = 0; i < 150; ++i) EXPECT_FALSE(heap.trim.tick());
}

TEST(HeapTrimmer, LowersBaselineWhenHeapShrinks) {
  Heap heap;
  heap.trim.tick();
  heap.resident = 50 * kMiB;
  heap.trim.tick();
  heap.resident = 80 * kMiB;
  EXPECT_FALSE(heap.trim.tick());
  EXPECT_TRUE(heap.trim.tick());
}

TEST(HeapTrimmer, ReadsResidentMemory) {
  EXPECT_GT(resident_anonymous_bytes(), 1000u);
}

}  // namespace
}  // namespace queen::app::heap_trimmer_test
