// Thread pools for blocking work such as fsync and log reads.
#pragma once

#include <deque>
#include <string>
#include <thread>
#include <vector>

#include "base/mutex.h"
#include "base/unique_function.h"

namespace queen {

class ParallelRunner {
 public:
  virtual ~ParallelRunner() = default;
  // Runs each task once and waits for all of them. Some may run on the calling thread.
  virtual void run_all(std::vector<UniqueFunction<void()>> tasks) = 0;
};
// Runs the tasks in order on the calling thread.
class InlineRunner final : public ParallelRunner {
 public:
  void run_all(std::vector<UniqueFunction<void()>> tasks) override {
    for (auto& task : tasks) task();
  }
};

class Pool : public ParallelRunner {
 public:
  // The calling thread runs the first task.
  void run_all(std::vector<UniqueFunction<void()>> tasks) override;
  // Schedules `work`. After stop() it runs inline, so that callers waiting for it never hang.
  virtual void post(UniqueFunction<void()> work) = 0;
  // Like Executor::defer().
  virtual void defer(UniqueFunction<void()> work) { post(std::move(work)); }
  // Waits for running and queued tasks. Idempotent.
  virtual void stop() = 0;
};

// Threads are started as they are needed, up to the limit, and kept. Thread-safe.
class ThreadPool final : public Pool {
 public:
  ThreadPool(std::string name, std::size_t threads_max);
  ~ThreadPool() override;
  void post(UniqueFunction<void()> work) override;
  void stop() override;

 private:
  void run(std::size_t number);

  const std::string name_;
  const std::size_t threads_max_;
  Mutex mutex_;
  ConditionVariable wake_;
  std::deque<UniqueFunction<void()>> queue_ GUARDED_BY(mutex_);
  std::vector<std::thread> threads_ GUARDED_BY(mutex_);
  std::size_t idle_ GUARDED_BY(mutex_) = 0;
  bool stopping_ GUARDED_BY(mutex_) = false;
};

// Scheduling priority for background threads.
// Lowers the priority of the calling thread and of threads that it starts. They get a third of a normal
// thread's CPU share and, since Linux 6.12, are preempted when one wakes up. Failures are ignored.
void run_in_background();

}  // namespace queen
