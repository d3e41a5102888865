#include "base/async/fair_pool.h"

#include <gtest/gtest.h>

#include <latch>

#include "support/manual_clock.h"
#include "support/manual_executor.h"

namespace queen::fair_pool_test {
namespace {

class FairTurns : public ::testing::Test {
 protected:
  // Each step appends the tenant's name to `order_`, and takes `us`.
  void post(const std::string& tenant, int steps, std::int64_t us) {
    for (int i = 0; i < steps; ++i) pool_.post(tenant, 0, [this, tenant, us] { step(tenant, us); });
  }
  void step(const std::string& name, std::int64_t us) {
    order_ += name;
    clock_.advance(us);
  }
  Task<void> work_with_pauses(std::string tenant, int steps, std::int64_t us) {
    for (int i = 0; i < steps; ++i) {
      co_await pool_.turn(tenant);
      step(tenant, us);
      co_await resume_on(executor_);
    }
  }

  ManualClock clock_;
  ManualExecutor executor_{clock_};
  FairPool pool_{executor_};
  std::string order_;
};

TEST_F(FairTurns, TenantsGetEqualTimeWhateverTheirStepsCost) {
  post("A", 3, 300);
  post("b", 6, 100);
  executor_.run_ready();
  EXPECT_EQ(order_, "AbbbAbbbA");
}

TEST_F(FairTurns, AnIdleTenantEarnsNoCredit) {
  post("a", 4, 100);
  pool_.post("a", 0, [this] { post("b", 3, 100); });
  post("a", 3, 100);
  executor_.run_ready();
  EXPECT_EQ(order_, "aaaabababa");
}

TEST_F(FairTurns, APauseDoesNotCancelADebt) {
  start(work_with_pauses("A", 2, 500));
  post("b", 7, 100);
  executor_.run_ready();
  EXPECT_EQ(order_.find('A', 1), 6U) << order_;
}

TEST_F(FairTurns, SmallerStepsOvertakeLargerOnesForABoundedTime) {
  pool_.post("a", 4000, [this] { step("L", 0); });
  clock_.advance(999);
  pool_.post("a", 0, [this] { step("s", 0); });
  clock_.advance(2);
  pool_.post("a", 0, [this] { step("t", 0); });
  executor_.run_ready();
  EXPECT_EQ(order_, "sLt");
}

TEST_F(FairTurns, WaitingStepsAreDestroyedWhenTheExecutorStops) {
  const auto held = std::make_shared<int>();
  for (int i = 0; i < 2; ++i) pool_.post("a", 0, [held] {});
  executor_.stop();
  EXPECT_EQ(held.use_count(), 1);
}

TEST(FairThreads, ATenantLeavesOneThreadToOthers) {
  SystemClock clock;
  ThreadPool threads("fair", 2);
  FairPool pool(threads, 2, clock);
  std::latch other_has_run(1);
  std::atomic<int> started = 0;
  for (int i = 0; i < 2; ++i)
    pool.post("greedy", 0, [&] {
      ++started;
      started.notify_all();
      other_has_run.wait();
    });
  started.wait(0);
  pool.post("other", 0, [&] {
    EXPECT_EQ(started, 1);
    other_has_run.count_down();
  });
  threads.stop();
  EXPECT_EQ(started, 2);
}

TEST(FairThreads, TheDefaultTenantMayUseAllThreads) {
  SystemClock clock;
  ThreadPool threads("fair", 2);
  FairPool pool(threads, 2, clock);
  std::latch both(2);
  for (int i = 0; i < 2; ++i) pool.post("", 0, [&] { both.arrive_and_wait(); });
  threads.stop();
  EXPECT_FALSE(pool.has_waiting());
}

}  // namespace
}  // namespace queen::fair_pool_test
