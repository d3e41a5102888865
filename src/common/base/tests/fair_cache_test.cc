#include "base/fair_cache.h"

#include <gtest/gtest.h>

namespace queen {
namespace {

void fill_cache(FairCache<int>& cache, const std::string& owner, int count, std::int64_t now_us) {
  for (int i = 0; i < count; ++i)
    cache.insert(owner, std::to_string(i), std::make_shared<int>(i), 10, now_us);
}

TEST(FairCache, AnOwnerAboveItsShareEvictsOnlyItsOwnValues) {
  FairCache<int> cache(100);
  fill_cache(cache, "small", 3, 0);
  fill_cache(cache, "greedy", 1000, 1);
  EXPECT_EQ(cache.cost("small"), 30U);
  EXPECT_EQ(cache.cost("greedy"), 70U);
  EXPECT_TRUE(cache.find("greedy", "993", 2));
  EXPECT_FALSE(cache.find("greedy", "992", 2));
  fill_cache(cache, "small", 4, 3);
  EXPECT_EQ(cache.cost("small"), 40U);
  EXPECT_TRUE(cache.find("greedy", "993", 4)) << "it was used after 994";
  EXPECT_EQ(cache.cost(), 100U);
}

TEST(FairCache, IdleValuesGoFirst) {
  FairCache<int> cache(100);
  fill_cache(cache, "idle", 3, 0);
  fill_cache(cache, "busy", 10, FairCache<int>::kIdleUs);
  EXPECT_EQ(cache.cost("busy"), 100U);
  EXPECT_EQ(cache.cost("idle"), 0U);
}

}  // namespace
}  // namespace queen
