#include "base/async/executor.h"

#include <pthread.h>

#include <chrono>

namespace queen {

ThreadExecutor::ThreadExecutor(std::string name, Clock& clock) : clock_(clock) {
  thread_ = std::thread([this, name = std::move(name)] { run(name); });
}

ThreadExecutor::~ThreadExecutor() {
  stop();
}

void ThreadExecutor::stop() {
  {
    std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
}

void ThreadExecutor::post(Work work) {
  bool wake = false;
  {
    std::lock_guard lock(mutex_);
    if (stopping_) return;
    wake = ready_.empty();
    ready_.push_back(std::move(work));
  }
  if (wake) wake_.notify_one();
}

void ThreadExecutor::post_at(std::int64_t mono_us, Work work) {
  {
    std::lock_guard lock(mutex_);
    if (stopping_) return;
    timers_.emplace(mono_us, std::move(work));
  }
  wake_.notify_one();
}

// Appends due timers to the ready queue and returns whether it has work. Requires the lock.
bool ThreadExecutor::enqueue_due_timers() {
  const std::int64_t now = clock_.mono_us();
  while (!timers_.empty() && timers_.begin()->first <= now) {
    ready_.push_back(std::move(timers_.begin()->second));
    timers_.erase(timers_.begin());
  }
  return !ready_.empty();
}

void ThreadExecutor::run(const std::string& name) {
  pthread_setname_np(pthread_self(), name.substr(0, 15).c_str());
  std::unique_lock lock(mutex_);
  while (!stopping_) {
    if (!enqueue_due_timers()) {
      if (timers_.empty()) {
        wake_.wait(lock);
      } else {
        wake_.wait_for(lock, std::chrono::microseconds(timers_.begin()->first - clock_.mono_us() + 1));
      }
      continue;
    }
    Work work = std::move(ready_.front());
    ready_.pop_front();
    lock.unlock();
    work();
    work = nullptr;  // destroyed outside the lock: its captures may post
    lock.lock();
    ++tasks_run_;
    if (waiters_ != 0) task_finished_.notify_all();
  }
  // Captures may post or take locks of their own when destroyed.
  auto ready = std::move(ready_);
  auto timers = std::move(timers_);
  lock.unlock();
}

// `done` is called without mutex_ because it may take locks that callers of post() hold.
void ThreadExecutor::run_until(const std::function<bool()>& done) {
  std::unique_lock lock(mutex_);
  ++waiters_;
  while (true) {
    const std::uint64_t seen = tasks_run_;
    lock.unlock();
    const bool finished = done();
    lock.lock();
    if (finished) break;
    task_finished_.wait(lock, [&] { return tasks_run_ != seen; });
  }
  --waiters_;
}

}  // namespace queen
