#include "store/typed/id_array.h"

#include <gtest/gtest.h>

#include <random>

namespace queen::store::id_array_test {
namespace {

TEST(IdArray, AgreesWithAMapWhileChunksComeAndGo) {
  std::mt19937_64 random(1);
  const auto any_id = [&] { return random() % 40 * 64 + random() % 3 * 31; };
  detail::IdArray<int> array;
  std::map<std::uint64_t, int> expected;
  for (int step = 0; step < 8'000; ++step) {
    const std::uint64_t id = any_id(), wanted = any_id();
    if (step % 800 < 200) {
      array[id] = expected[id] = step;
    } else if (expected.erase(id) == 1) {
      array.erase(id);
    }
    const int* found = array.find(wanted);
    ASSERT_EQ(found != nullptr ? *found : -1, expected.contains(wanted) ? expected[wanted] : -1);
    std::vector<std::pair<const std::uint64_t, int>> scanned;
    array.scan(wanted, [&](std::uint64_t at, int row) {
      scanned.emplace_back(at, row);
      return true;
    });
    ASSERT_TRUE(std::equal(scanned.begin(), scanned.end(), expected.lower_bound(wanted), expected.end()));
  }
}

}  // namespace
}  // namespace queen::store::id_array_test
