#include "api/common/byte_semaphore.h"

#include <gtest/gtest.h>

#include <string>

#include "support/manual_executor.h"

namespace queen::api::byte_semaphore_test {
namespace {

TEST(ByteSemaphore, StartsOperationsInOrderAndAnOversizedOneAlone) {
  ManualClock clock;
  ManualExecutor executor{clock};
  ByteSemaphore semaphore(10, executor);
  std::string started;
  for (const std::uint64_t bytes : {6, 4, 11, 1, 9})
    EXPECT_TRUE(semaphore.acquire(bytes, [&started, bytes] { started += std::to_string(bytes) + " "; }));
  const auto release = [&](std::uint64_t bytes) {
    semaphore.release(bytes);
    executor.run_ready();
    return started;
  };
  EXPECT_EQ(release(6), "6 4 ");
  EXPECT_EQ(release(4), "6 4 11 ");
  EXPECT_EQ(release(11), "6 4 11 1 9 ");
}

TEST(ByteSemaphore, BoundsItsQueue) {
  ManualClock clock;
  ManualExecutor executor{clock};
  ByteSemaphore semaphore(1, executor);
  for (std::size_t i = 0; i <= ByteSemaphore::kWaitersMax; ++i) ASSERT_TRUE(semaphore.acquire(1, [] {}));
  EXPECT_FALSE(semaphore.acquire(1, [] {}));
}

}  // namespace
}  // namespace queen::api::byte_semaphore_test
