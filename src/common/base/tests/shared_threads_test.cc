#include "base/async/shared_threads.h"

#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <latch>

#include "base/async/wake_batch.h"

namespace queen::shared_threads_test {
namespace {

class SharedThreadsTest : public ::testing::Test {
 protected:
  SystemClock clock_;
  SharedThreads threads_{"test", clock_};
  const std::unique_ptr<Executor> first_ = threads_.thread("first"), second_ = threads_.thread("second");
  const std::unique_ptr<Pool> pool_ = threads_.pool("pool", 2);
};

TEST(WakeBatch, DelaysWakeUpsUntilTheInnermostBatchEnds) {
  std::string woken;
  const auto wake = [&](char who) { WakeBatch::add([&woken, who] { woken += who; }); };
  {
    WakeBatch outer;
    wake('b');
    {
      WakeBatch inner;
      wake('a');
      EXPECT_EQ(woken, "");
    }
    outer.flush();
    wake('c');
    EXPECT_EQ(woken, "ab");
  }
  wake('d');
  EXPECT_EQ(woken, "abcd");
}

TEST(SharedThreads, EstimatesTheCpuTimeOfAnExecutorWhoseTasksAlternate) {
  struct : Clock {
    std::int64_t wall_us() override { return 0; }
    std::int64_t mono_us() override { return 0; }
    std::int64_t thread_cpu_us() override { return used_us; }
    std::int64_t used_us = 0;
  } clock;
  SharedThreads threads("test", clock);
  const auto busy = threads.thread("busy"), idle = threads.thread("idle");
  std::latch done(1);
  for (int i = 0; i < 20'000; ++i) busy->post([&clock, i] { clock.used_us += i % 2 == 0 ? 9 : 1; });
  busy->post([&] { done.count_down(); });
  done.wait();
  busy->stop();
  EXPECT_NEAR(static_cast<double>(threads.cpu_us().at("busy")), 100'000, 10'000);
  EXPECT_EQ(threads.cpu_us().at("idle"), 0);
}

TEST_F(SharedThreadsTest, DeferredWorkContinuesOnTheCallersThread) {
  std::thread::id started;
  std::promise<std::thread::id> ended;
  first_->post([&] {
    started = std::this_thread::get_id();
    second_->defer([&] { pool_->defer([&] { ended.set_value(std::this_thread::get_id()); }); });
  });
  const std::thread::id last = ended.get_future().get();
  EXPECT_EQ(last, started);
  pool_->stop();
}

TEST_F(SharedThreadsTest, ABlockedTaskDoesNotDelayTheExecutorThatDeferredIt) {
  std::latch blocked(1), released(1);
  first_->post([&] {
    second_->defer([&] {
      blocked.count_down();
      released.wait();
    });
  });
  blocked.wait();
  first_->post([&] { released.count_down(); });
  second_->stop();
  first_->stop();
}

TEST_F(SharedThreadsTest, DeferredWorkDoesNotWaitForLaterTasksOfTheCaller) {
  std::latch ran(1), done(1);
  first_->post([&] {
    second_->defer([&] { ran.count_down(); });
    first_->post([&] {
      ran.wait();
      done.count_down();
    });
  });
  done.wait();
  first_->stop();
  second_->stop();
}

TEST_F(SharedThreadsTest, AnExecutorRunsOneTaskAtATimeInOrder) {
  constexpr int kTasks = 20'000;
  int next = 0, misordered = 0;  // used only by second_
  std::atomic<int> finished = 0;
  for (int i = 0; i < kTasks; ++i)
    first_->post([&, i] {
      second_->defer([&, i] {
        misordered += next++ != i;
        ++finished;
      });
    });
  second_->run_until([&] { return finished == kTasks; });
  EXPECT_EQ(misordered, 0);
}

TEST_F(SharedThreadsTest, APoolRunsUpToItsLimitAtATime) {
  std::latch both(2);
  std::atomic<int> running = 0, too_many = 0;
  for (int i = 0; i < 2; ++i) pool_->post([&] { both.arrive_and_wait(); });
  for (int i = 0; i < 2'000; ++i)
    pool_->post([&] {
      too_many += ++running > 2;
      --running;
    });
  pool_->stop();
  EXPECT_EQ(too_many, 0);
}

TEST_F(SharedThreadsTest, AStoppedExecutorDiscardsWorkAndAStoppedPoolRunsItInline) {
  bool ran = false;
  first_->stop();
  first_->post([&] { ran = true; });
  first_->post_after(0, [&] { ran = true; });
  std::atomic<bool> later = false;
  second_->post_after(1'000, [&] { later = true; });
  second_->run_until([&] { return later.load(); });
  EXPECT_FALSE(ran);
  pool_->stop();
  pool_->defer([&] { ran = true; });
  EXPECT_TRUE(ran);
}

}  // namespace
}  // namespace queen::shared_threads_test
