#include "base/response_budget.h"

#include <gtest/gtest.h>

namespace queen::response_budget_test {
namespace {

TEST(ResponseBudget, TheAllowanceFallsToAMinimumAndReturnsWithTheLastCopyOfACharge) {
  const auto budget = std::make_shared<ResponseBudget>(16 << 20);
  EXPECT_EQ(budget->allowance(), 4U << 20);
  ResponseBudget::Charge first = budget->charge(8 << 20);
  EXPECT_EQ(budget->allowance(), 2U << 20);
  ResponseBudget::Charge second = budget->charge(100 << 20);
  EXPECT_EQ(budget->allowance(), ResponseBudget::kAllowanceMin);

  second = first;
  first.reset();
  EXPECT_EQ(budget->allowance(), 2U << 20);
  second.reset();
  EXPECT_EQ(budget->allowance(), 4U << 20);
}

TEST(ResponseBudget, LargeResponsesAreAdmittedUpToTwiceTheBudget) {
  const auto budget = std::make_shared<ResponseBudget>(64 << 20);
  const ResponseBudget::Charge first = budget->charge((128 << 20) - 1);
  EXPECT_TRUE(budget->admits(60 << 20));
  const ResponseBudget::Charge second = budget->charge(1);
  EXPECT_FALSE(budget->admits((1 << 20) + 1));
  EXPECT_TRUE(budget->admits(1 << 20));
}

TEST(ResponseBudget, TheResultsOfWritesAreAdmittedUpToFourTimesTheBudget) {
  const auto budget = std::make_shared<ResponseBudget>(64 << 20);
  EXPECT_EQ(budget->large_bytes_left(), 128U << 20);
  const ResponseBudget::Charge first = budget->charge((256 << 20) - 1);
  EXPECT_EQ(budget->large_bytes_left(), 0U);
  EXPECT_TRUE(budget->admits_write_result(60 << 20));
  const ResponseBudget::Charge second = budget->charge(1);
  EXPECT_FALSE(budget->admits_write_result((1 << 20) + 1));
  EXPECT_TRUE(budget->admits_write_result(1 << 20));
}

}  // namespace
}  // namespace queen::response_budget_test
