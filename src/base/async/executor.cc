#include "base/async/executor.h"

#include <pthread.h>

#include <algorithm>
#include <ctime>

namespace queen {
namespace {

// Built against glibc before 2.30, std::condition_variable measures every timeout on the wall clock. A step
// back would then stop all timers, Raft's heartbeats among them, for as long as the step.
void use_monotonic_clock(std::condition_variable& condition) {
  pthread_condattr_t attributes;
  pthread_condattr_init(&attributes);
  pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
  pthread_cond_destroy(condition.native_handle());
  pthread_cond_init(condition.native_handle(), &attributes);
  pthread_condattr_destroy(&attributes);
}

void wait_monotonic(std::condition_variable& condition, std::unique_lock<std::mutex>& lock, std::int64_t us) {
  timespec until{};
  clock_gettime(CLOCK_MONOTONIC, &until);
  const std::int64_t from_second_us = until.tv_nsec / 1000 + std::max<std::int64_t>(us, 0);
  until.tv_sec += from_second_us / 1'000'000;
  until.tv_nsec = from_second_us % 1'000'000 * 1000;
  pthread_cond_timedwait(condition.native_handle(), lock.mutex()->native_handle(), &until);
}

}  // namespace

ThreadExecutor::ThreadExecutor(std::string name, Clock& clock) : clock_(clock) {
  use_monotonic_clock(wake_);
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

// Notifies while holding the mutex: once the work has run, the owner may destroy this executor.
void ThreadExecutor::post(Work work) {
  const std::lock_guard lock(mutex_);
  if (stopping_) return;
  if (ready_.empty()) wake_.notify_one();
  ready_.push_back(std::move(work));
}

void ThreadExecutor::post_at(std::int64_t mono_us, Work work) {
  const std::lock_guard lock(mutex_);
  if (stopping_) return;
  const auto timer = timers_.emplace(mono_us, std::move(work));
  if (timer == timers_.begin()) wake_.notify_one();  // otherwise the thread wakes earlier anyway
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
        wait_monotonic(wake_, lock, timers_.begin()->first - clock_.mono_us() + 1);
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
