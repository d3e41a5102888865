#include "base/unique_function.h"

#include <gtest/gtest.h>

#include <array>

namespace queen::unique_function_test {
namespace {

template <std::size_t Padding>
void expect_one_owner() {
  const auto counter = std::make_shared<int>(7);
  UniqueFunction<int(std::unique_ptr<int>)> first =
      [owned = counter, padding = std::array<char, Padding>{}](std::unique_ptr<int> step) {
        return *owned + *step + padding[0];
      };
  auto second = std::move(first);
  EXPECT_FALSE(first);  // NOLINT(bugprone-use-after-move)
  first = std::move(second);
  EXPECT_EQ(first(std::make_unique<int>(2)), 9);
  EXPECT_EQ(counter.use_count(), 2);
  first = nullptr;
  EXPECT_EQ(counter.use_count(), 1);
}

TEST(UniqueFunction, MovesAndDestroysSmallAndLargeCaptures) {
  expect_one_owner<32>();
  expect_one_owner<33>();
}

TEST(UniqueFunction, HoldsASmallCaptureInItself) {
  UniqueFunction<const void*()> function = [bytes = std::array<char, 48>{}] { return bytes.data(); };
  EXPECT_GE(function(), static_cast<const void*>(&function));
  EXPECT_LT(function(), static_cast<const void*>(&function + 1));
}

TEST(UniqueFunction, CanBeAssignedAFunctionThatItOwns) {
  auto owned = std::make_unique<UniqueFunction<int()>>([value = std::make_unique<int>(2)] { return *value; });
  UniqueFunction<int()>& inner = *owned;
  UniqueFunction<int()> outer = [kept = std::move(owned)] { return 1; };
  outer = std::move(inner);
  EXPECT_EQ(outer(), 2);
}

}  // namespace
}  // namespace queen::unique_function_test
