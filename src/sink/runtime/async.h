// Synchronisation primitives for coroutines on a single executor.
#pragma once

#include <coroutine>
#include <deque>
#include <exception>
#include <utility>

#include "base/async/executor.h"
#include "base/async/task.h"

namespace queen::sink {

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

  class Awaiter {
   public:
    explicit Awaiter(AsyncSemaphore& owner) : owner_(owner) {}
    bool await_ready() noexcept {
      if (owner_.free_ == 0) return false;
      --owner_.free_;
      return true;
    }
    void await_suspend(std::coroutine_handle<> caller) { owner_.waiting_.push_back(caller); }
    Permit await_resume() noexcept { return Permit(&owner_); }

   private:
    AsyncSemaphore& owner_;
  };
  Awaiter acquire() { return Awaiter(*this); }
  bool available() const { return free_ > 0; }

 private:
  // Passes the permit directly to the first waiter, so that later arrivals cannot overtake it.
  void release() {
    if (waiting_.empty()) {
      ++free_;
      return;
    }
    const std::coroutine_handle<> next = waiting_.front();
    waiting_.pop_front();
    executor_.post([next] { next.resume(); });
  }

  Executor& executor_;
  int free_;
  std::deque<std::coroutine_handle<>> waiting_;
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

  class Awaiter {
   public:
    explicit Awaiter(TaskGroup& group) : group_(group) {}
    bool await_ready() const noexcept { return group_.running_ == 0; }
    void await_suspend(std::coroutine_handle<> caller) { group_.waiter_ = caller; }
    void await_resume() const {
      if (auto failure = std::exchange(group_.failure_, nullptr)) std::rethrow_exception(failure);
    }

   private:
    TaskGroup& group_;
  };
  Awaiter join() { return Awaiter(*this); }

 private:
  Task<void> guarded(Task<void> task) {
    try {
      co_await std::move(task);
    } catch (...) {
      if (!failure_) failure_ = std::current_exception();
    }
  }
  void ended() {
    --running_;
    if (running_ > 0 || !waiter_) return;
    const auto waiter = std::exchange(waiter_, nullptr);
    executor_.post([waiter] { waiter.resume(); });
  }

  Executor& executor_;
  int running_ = 0;
  std::coroutine_handle<> waiter_;
  std::exception_ptr failure_;
};

}  // namespace queen::sink
