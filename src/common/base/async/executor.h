// Serial executors. Components post tasks instead of starting threads or sleeping, so they can be simulated.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <thread>

#include "base/async/pool.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "base/unique_function.h"

namespace queen {

// Runs tasks one at a time in FIFO order. post(), defer() and post_at() are thread-safe.
class Executor {
 public:
  using Work = UniqueFunction<void()>;
  virtual ~Executor() = default;
  virtual void post(Work work) = 0;
  // Like post(), for work that continues the calling task. It may wait for the end of that task and then run
  // on its thread, so the caller must not block afterwards. See SharedThreads.
  virtual void defer(Work work) { post(std::move(work)); }
  // Runs `work` once mono_us() of the executor's clock has reached `mono_us`.
  virtual void post_at(std::int64_t mono_us, Work work) = 0;
  virtual Clock& clock() = 0;
  // Finishes the running task and discards queued ones. Idempotent. Must not be called from this executor.
  virtual void stop() = 0;
  // Blocks until `done` returns true, checking now and after each task. `done` may take locks that callers of
  // post() hold. Must not be called from this executor or after stop().
  virtual void run_until(const std::function<bool()>& done) = 0;
  void post_after(std::int64_t us, Work work) { post_at(clock().mono_us() + us, std::move(work)); }
};

// Factory for the executors and thread pools of a node.
class Executors {
 public:
  virtual ~Executors() = default;
  virtual std::unique_ptr<Executor> thread(std::string name) = 0;
  virtual std::unique_ptr<Pool> pool(std::string name, std::size_t threads_max) = 0;
};

// An executor with a dedicated thread. The thread name is truncated to 15 characters.
class ThreadExecutor final : public Executor {
 public:
  ThreadExecutor(std::string name, Clock& clock);
  ~ThreadExecutor() override;
  void post(Work work) override;
  void post_at(std::int64_t mono_us, Work work) override;
  Clock& clock() override { return clock_; }
  // Joins the thread.
  void stop() override;
  void run_until(const std::function<bool()>& done) override;

 private:
  void run(const std::string& name);
  bool enqueue_due_timers() REQUIRES(mutex_);

  Clock& clock_;
  Mutex mutex_;
  ConditionVariable wake_;
  std::deque<Work> ready_ GUARDED_BY(mutex_);
  std::multimap<std::int64_t, Work> timers_ GUARDED_BY(mutex_);
  std::uint64_t tasks_run_ GUARDED_BY(mutex_) = 0;
  std::size_t waiters_ GUARDED_BY(mutex_) = 0;  // threads blocked in run_until()
  ConditionVariable task_finished_;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

// Creates executors and pools backed by OS threads.
class ThreadExecutors final : public Executors {
 public:
  explicit ThreadExecutors(Clock& clock) : clock_(clock) {}
  std::unique_ptr<Executor> thread(std::string name) override {
    return std::make_unique<ThreadExecutor>(std::move(name), clock_);
  }
  std::unique_ptr<Pool> pool(std::string name, std::size_t threads_max) override {
    return std::make_unique<ThreadPool>(std::move(name), threads_max);
  }

 private:
  Clock& clock_;
};

}  // namespace queen
