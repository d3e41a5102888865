#include "base/async/task.h"

#include <gtest/gtest.h>

#include <future>
#include <stdexcept>
#include <thread>

namespace queen {
namespace {

// `held` shows through its use count whether the frame exists.
Task<int> wait_for_value(Completer<int>& slot, [[maybe_unused]] std::shared_ptr<int> held = nullptr) {
  co_return co_await completion<int>([&](auto done) { slot = std::move(done); });
}

Task<int> plus_one(Task<int> inner) {
  co_return co_await inner + 1;
}

template <class Begin>
Task<void> wait_for_call(Begin begin) {
  co_await completion<void>(begin);
}

Task<void> move_to(Executor& executor) {
  co_await resume_on(executor);
}

TEST(TaskChain, ContinuesOnTheCompletingThread) {
  Completer<int> done;
  std::thread::id ended_on;
  start(plus_one(wait_for_value(done)), [&](int value) {
    EXPECT_EQ(value, 42);
    ended_on = std::this_thread::get_id();
  });
  std::thread([&] {
    done(41);
    EXPECT_EQ(ended_on, std::this_thread::get_id());
  }).join();
}

TEST(TaskChain, DoesNotContinueWhileTheStartingFunctionRuns) {
  bool ended = false;
  const auto begin = [&](Completer<void> done) {
    std::thread(std::move(done)).join();
    EXPECT_FALSE(ended);
  };
  start(wait_for_call(begin), [&] { ended = true; });
  EXPECT_TRUE(ended);
}

TEST(TaskChain, IsNotDestroyedWhileTheStartingFunctionRuns) {
  const auto held = std::make_shared<int>();
  const auto begin = [&](Completer<void> done) {
    std::thread([&] { done = {}; }).join();
    EXPECT_GT(held.use_count(), 1);
  };
  start(wait_for_call(begin), [held = held] { ADD_FAILURE(); });
  EXPECT_EQ(held.use_count(), 1);
}

TEST(TaskChain, IsDestroyedWithItsUncalledCallback) {
  const auto held = std::make_shared<int>();
  Completer<int> done;
  start(plus_one(wait_for_value(done, held)), [held](int) { ADD_FAILURE(); });
  EXPECT_EQ(held.use_count(), 3);
  done = {};
  EXPECT_EQ(held.use_count(), 1);
}

TEST(TaskChain, IsDestroyedWhenAnExecutorDiscardsIt) {
  const auto held = std::make_shared<int>();
  {
    SystemClock clock;
    ThreadExecutor executor("test", clock);
    executor.stop();
    start(move_to(executor), [held] { ADD_FAILURE(); });
  }
  EXPECT_EQ(held.use_count(), 1);
}

TEST(TaskChain, ReceivesTheExceptionOfTheStartingFunction) {
  bool caught = false;
  const auto run = [&]() -> Task<void> {
    try {
      co_await wait_for_call([](Completer<void>) { throw std::runtime_error("failed"); });
    } catch (const std::runtime_error&) {
      caught = true;
    }
  };
  start(run());
  EXPECT_TRUE(caught);
}

TEST(WhenAll, ReturnsResultsInTheOrderOfTheTasks) {
  Completer<int> first, second;
  std::vector<Task<int>> tasks;
  tasks.push_back(wait_for_value(first));
  tasks.push_back(wait_for_value(second));
  std::vector<int> results;
  start(when_all(std::move(tasks)), [&](std::vector<int> values) { results = std::move(values); });
  second(2);
  EXPECT_TRUE(results.empty());
  first(1);
  EXPECT_EQ(results, (std::vector{1, 2}));
}

TEST(WhenAll, EndsAtOnceWithoutTasks) {
  bool ended = false;
  start(when_all(std::vector<Task<void>>()), [&] { ended = true; });
  EXPECT_TRUE(ended);
}

TEST(WhenAll, IsDestroyedOnlyAfterItsOtherTasksHaveEnded) {
  const auto held = std::make_shared<int>();
  Completer<int> first, second;
  std::vector<Task<int>> tasks;
  tasks.push_back(wait_for_value(first));
  tasks.push_back(wait_for_value(second));
  start(when_all(std::move(tasks)), [held](const std::vector<int>&) { ADD_FAILURE(); });
  first = {};
  EXPECT_EQ(held.use_count(), 2);
  second(2);
  EXPECT_EQ(held.use_count(), 1);
}

TEST(FramePool, ReusesFramesThatAnotherThreadFrees) {
  if (!kFramesAreReused) GTEST_SKIP() << "AddressSanitizer is on";
  SystemClock clock;
  ThreadExecutor other("test", clock);
  const auto run_tasks = [&] {
    for (int i = 0; i < 200; ++i) {
      Completer<int> done;
      start(plus_one(wait_for_value(done)));
      std::packaged_task<void()> complete([&] { done(1); });
      const std::future<void> freed = complete.get_future();
      other.post(std::move(complete));
      freed.wait();
    }
  };
  run_tasks();
  const std::uint64_t before = frame_heap_allocations();
  run_tasks();
  EXPECT_EQ(frame_heap_allocations(), before);
}

}  // namespace
}  // namespace queen
