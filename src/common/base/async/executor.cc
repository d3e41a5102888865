#include "base/async/executor.h"

#include <pthread.h>

namespace queen {
ThreadExecutor::ThreadExecutor(std::string name, Clock& clock) : clock_(clock) {
  thread_ = std::thread([this, name = std::move(name)] { run(name); });
}

ThreadExecutor::~ThreadExecutor() {
  stop();
}

void ThreadExecutor::stop() {
  {
    MutexLock lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
}

// Notifies while holding the mutex: once the work has run, the owner may destroy this executor.
void ThreadExecutor::post(Work work) {
  const MutexLock lock(mutex_);
  if (stopping_) return;
  if (ready_.empty()) wake_.notify_one();
  ready_.push_back(std::move(work));
}

void ThreadExecutor::post_at(std::int64_t mono_us, Work work) {
  const MutexLock lock(mutex_);
  if (stopping_) return;
  const auto timer = timers_.emplace(mono_us, std::move(work));
  if (timer == timers_.begin()) wake_.notify_one();  // otherwise the thread wakes earlier anyway
}

// Appends due timers to the ready queue and returns whether it has work.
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
  MutexLock lock(mutex_);
  while (!stopping_) {
    if (!enqueue_due_timers()) {
      if (timers_.empty()) {
        wake_.wait(mutex_);
      } else {
        wake_.wait_for(mutex_, timers_.begin()->first - clock_.mono_us() + 1);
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
  MutexLock lock(mutex_);
  ++waiters_;
  while (true) {
    const std::uint64_t seen = tasks_run_;
    lock.unlock();
    const bool finished = done();
    lock.lock();
    if (finished) break;
    while (tasks_run_ == seen) task_finished_.wait(mutex_);
  }
  --waiters_;
}

}  // namespace queen
