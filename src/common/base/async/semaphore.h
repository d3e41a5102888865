// A semaphore and a task group, for coroutines that all run on one executor.
#pragma once

#include <deque>
#include <exception>
#include <utility>

#include "base/async/executor.h"
#include "base/async/task.h"

namespace queen {

// A FIFO counting semaphore. With a count of 1 it is a mutex.
class AsyncSemaphore {
 public:
  AsyncSemaphore(Executor& executor, int count) : executor_(executor), free_(count) {}
  AsyncSemaphore(const AsyncSemaphore&) = delete;
  AsyncSemaphore& operator=(const AsyncSemaphore&) = delete;

  // Releases on destruction. Must not outlive its semaphore.
  class Permit {
   public:
    explicit Permit(AsyncSemaphore* owner) : owner_(owner) {}
    Permit(Permit&& other) noexcept : owner_(std::exchange(other.owner_, nullptr)) {}
    Permit& operator=(Permit&& other) noexcept {
      std::swap(owner_, other.owner_);
      return *this;
    }
    ~Permit() {
      if (owner_ != nullptr) owner_->release();
    }

   private:
    AsyncSemaphore* owner_;
  };

  Task<Permit> acquire() {
    if (free_ > 0)
      --free_;
    else
      co_await completion<void>([this](auto done) { waiting_.push_back(std::move(done)); });
    co_return Permit(this);
  }
  bool available() const { return free_ > 0; }

 private:
  // Passes the permit directly to the first waiter, so that later arrivals cannot overtake it.
  void release() {
    if (waiting_.empty()) {
      ++free_;
      return;
    }
    executor_.post(std::move(waiting_.front()));
    waiting_.pop_front();
  }

  Executor& executor_;
  int free_;
  std::deque<Completer<void>> waiting_;
};

// Runs tasks concurrently. One coroutine must await join() before the group is destroyed. join() rethrows the
// first exception after all tasks have finished.
class TaskGroup {
 public:
  explicit TaskGroup(Executor& executor) : executor_(executor) {}
  TaskGroup(const TaskGroup&) = delete;
  TaskGroup& operator=(const TaskGroup&) = delete;

  void start(Task<void> task) {
    ++running_;
    spawn(executor_, guarded(std::move(task)), [this] { ended(); });
  }
  int running() const { return running_; }

  Task<void> join() {
    if (running_ > 0) co_await completion<void>([this](auto done) { waiter_ = std::move(done); });
    if (auto failure = std::exchange(failure_, nullptr)) std::rethrow_exception(failure);
  }

 private:
  Task<void> guarded(Task<void> task) {
    try {
      co_await std::move(task);
    } catch (...) {
      if (!failure_) failure_ = std::current_exception();
    }
  }
  void ended() {
    if (--running_ == 0 && waiter_) executor_.post(std::move(waiter_));
  }

  Executor& executor_;
  int running_ = 0;
  Completer<void> waiter_;
  std::exception_ptr failure_;
};

}  // namespace queen
