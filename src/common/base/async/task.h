// Coroutines. A Task starts when it is awaited or passed to start() or spawn(). It continues on the thread
// that completes what it waits for; resume_on() moves it to another.
//
// A task that was passed to start(), and the tasks that it awaits, form a chain. If the chain can never
// continue, because its callback or posted work is destroyed without being called, the chain is destroyed on
// that thread.
//
// A Task keeps copies of its parameters, but not of what they refer to, nor of the captures of a lambda.
#pragma once

#include <atomic>
#include <coroutine>
#include <exception>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "base/async/executor.h"
#include "base/async/frame_pool.h"

namespace queen {

template <class T>
class [[nodiscard]] Task;

namespace detail {

template <class T>
using NonVoid = std::conditional_t<std::is_void_v<T>, std::monostate, T>;

struct ChainPromise {
  static void* operator new(std::size_t bytes) { return allocate_frame(bytes); }
  static void operator delete(void* frame, std::size_t bytes) noexcept { free_frame(frame, bytes); }
  std::suspend_always initial_suspend() noexcept { return {}; }

  std::coroutine_handle<> root;  // owns the chain; null if the chain must not be destroyed, see spawn()
};

struct TaskPromiseBase : ChainPromise {
  std::coroutine_handle<> continuation;
  std::exception_ptr failure;
  struct Final {
    bool await_ready() noexcept { return false; }
    template <class P>
    std::coroutine_handle<> await_suspend(std::coroutine_handle<P> done) noexcept {
      return done.promise().continuation;
    }
    void await_resume() noexcept {}
  };
  Final final_suspend() noexcept { return {}; }
  // Queen does not throw, but allocation and libraries can. The exception propagates to the awaiter.
  void unhandled_exception() noexcept { failure = std::current_exception(); }
};

template <class T>
struct TaskPromise : TaskPromiseBase {
  std::optional<T> value;
  Task<T> get_return_object();
  template <class U = T>
  void return_value(U&& result) {
    value.emplace(std::forward<U>(result));
  }
};

template <>
struct TaskPromise<void> : TaskPromiseBase {
  Task<void> get_return_object();
  void return_void() {}
};

}  // namespace detail

template <class T>
class [[nodiscard]] Task {
 public:
  using promise_type = detail::TaskPromise<T>;
  explicit Task(std::coroutine_handle<promise_type> handle) : handle_(handle) {}
  Task(Task&& other) noexcept : handle_(std::exchange(other.handle_, nullptr)) {}
  Task& operator=(Task&& other) noexcept {
    std::swap(handle_, other.handle_);
    return *this;
  }
  ~Task() {
    if (handle_) handle_.destroy();
  }

  bool await_ready() const noexcept { return false; }
  template <class P>
  std::coroutine_handle<> await_suspend(std::coroutine_handle<P> caller) noexcept {
    handle_.promise().root = caller.promise().root;
    handle_.promise().continuation = caller;
    return handle_;
  }
  // Rethrows the task's exception, if any.
  T await_resume() {
    if (handle_.promise().failure) std::rethrow_exception(handle_.promise().failure);
    if constexpr (!std::is_void_v<T>) return std::move(*handle_.promise().value);
  }

 private:
  std::coroutine_handle<promise_type> handle_;
};

namespace detail {

template <class T>
Task<T> TaskPromise<T>::get_return_object() {
  return Task<T>(std::coroutine_handle<TaskPromise<T>>::from_promise(*this));
}
inline Task<void> TaskPromise<void>::get_return_object() {
  return Task<void>(std::coroutine_handle<TaskPromise<void>>::from_promise(*this));
}

// The first coroutine of a chain. It frees itself when it ends.
struct Root {
  struct promise_type : ChainPromise {
    Root get_return_object() noexcept { return {std::coroutine_handle<promise_type>::from_promise(*this)}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() noexcept {}
    void unhandled_exception() { std::terminate(); }
  };
  std::coroutine_handle<promise_type> handle;
};

template <class T, class Done>
Root make_root(Task<T> given, Done done) {
  Task<T> task = std::move(given);  // destroyed before `done`, which may own what it refers to
  if constexpr (std::is_void_v<T>) {
    co_await task;
    done();
  } else {
    done(co_await task);
  }
}

// Owns a suspended chain. Calling it resumes the chain; destroying it before that destroys the chain.
class Suspended {
 public:
  template <class P>
  explicit Suspended(std::coroutine_handle<P> waiter) : waiter_(waiter), root_(waiter.promise().root) {}
  Suspended(Suspended&& other) noexcept
      : waiter_(other.waiter_), root_(std::exchange(other.root_, nullptr)) {}
  ~Suspended() {
    if (root_) root_.destroy();
  }
  void operator()() {
    root_ = nullptr;
    waiter_.resume();
  }

 private:
  std::coroutine_handle<> waiter_, root_;
};

template <class Schedule>
struct [[nodiscard]] ScheduleAwaiter : std::suspend_always {
  // `schedule` is copied out of the frame, which another thread may free before it returns.
  template <class P>
  // NOLINTNEXTLINE(bugprone-exception-escape): unwinding would free the chain twice, so it must abort
  void await_suspend(std::coroutine_handle<P> waiter) const noexcept {
    const Schedule copy = schedule;
    copy(Suspended(waiter));
  }
  Schedule schedule;
};

template <class Schedule>
ScheduleAwaiter<Schedule> scheduled_by(Schedule schedule) {
  return {{}, schedule};
}

// Two parties use the frame of a coroutine that awaits completion(): the function that starts the operation,
// and its callback. The one that finishes last continues the coroutine.
struct CompletionState {
  // Returns true if the caller must resume `waiter`. Otherwise `this` may no longer exist.
  bool leave() noexcept {
    if (!one_left.exchange(true, std::memory_order_acq_rel)) return false;
    if (called || failure) return true;
    if (root) root.destroy();
    return false;
  }

  std::coroutine_handle<> waiter, root;
  std::exception_ptr failure;  // of the starting function
  bool called = false;
  std::atomic<bool> one_left{false};
};

template <class T>
struct CompletionValue : CompletionState {
  std::optional<NonVoid<T>> value;
};

}  // namespace detail

// Runs `task` on this thread until it first waits. `done` gets its result, on the thread where it ends. An
// uncaught exception terminates the process.
template <class T, class Done>
void start(Task<T> task, Done done) {
  const auto root = detail::make_root(std::move(task), std::move(done)).handle;
  root.promise().root = root;
  root.resume();
}
// Discards the result.
template <class T>
void start(Task<T> task) {
  start(std::move(task), [](const auto&...) {});
}

// The callback of completion(). Call it at most once, on any thread. Calling or destroying it runs code of
// the waiting coroutine, so hold no lock that the coroutine takes.
template <class T>
class Completer {
 public:
  Completer() = default;
  explicit Completer(detail::CompletionValue<T>& state) : state_(&state) {}

  void operator()(detail::NonVoid<T> value) {
    state_->value.emplace(std::move(value));
    state_->called = true;
    Leave{}(state_.release());
  }
  void operator()()
    requires std::is_void_v<T>
  {
    (*this)({});
  }
  // True until it is called or moved from.
  explicit operator bool() const { return state_ != nullptr; }

 private:
  struct Leave {
    void operator()(detail::CompletionState* state) const {
      if (state->leave()) state->waiter.resume();
    }
  };
  std::unique_ptr<detail::CompletionValue<T>, Leave> state_;
};

template <class T, class Begin>
class [[nodiscard]] CompletionAwaiter {
 public:
  explicit CompletionAwaiter(Begin begin) : begin_(std::move(begin)) {}
  bool await_ready() const noexcept { return false; }
  template <class P>
  bool await_suspend(std::coroutine_handle<P> waiter) noexcept {
    state_.waiter = waiter;
    state_.root = waiter.promise().root;
    try {
      begin_(Completer<T>(state_));
    } catch (...) {
      state_.failure = std::current_exception();
    }
    return !state_.leave();
  }
  T await_resume() {
    if (state_.failure) std::rethrow_exception(state_.failure);
    if constexpr (!std::is_void_v<T>) return std::move(*state_.value);
  }

 private:
  Begin begin_;
  detail::CompletionValue<T> state_;
};

// co_await completion<T>(begin) calls begin(done) with a Completer<T>, and yields the value given to `done`.
// The coroutine continues inside the call of `done`; if `begin` is still running then, it continues on the
// thread of `begin` when that returns. So `begin` may use the coroutine's variables throughout.
template <class T, class Begin>
CompletionAwaiter<T, Begin> completion(Begin begin) {
  return CompletionAwaiter<T, Begin>(std::move(begin));
}

// co_await resume_on(target) continues in work that is passed to target.post().
template <class Target>
auto resume_on(Target& target) {
  return detail::scheduled_by([&target](detail::Suspended chain) { target.post(std::move(chain)); });
}
// The same with target.defer(); see Executor::defer().
template <class Target>
auto defer_to(Target& target) {
  return detail::scheduled_by([&target](detail::Suspended chain) { target.defer(std::move(chain)); });
}

// Continues on `executor` after `us` microseconds, or at once on this thread if `us` is not positive.
inline Task<void> sleep_for(Executor& executor, std::int64_t us) {
  if (us <= 0) co_return;
  co_await detail::scheduled_by(
      [&executor, us](detail::Suspended chain) { executor.post_after(us, std::move(chain)); });
}

namespace detail {

// The result or the exception of a task.
template <class T>
struct Captured {
  Task<void> run(Task<T>& task) {
    try {
      if constexpr (std::is_void_v<T>)
        co_await task;
      else
        value.emplace(co_await task);
    } catch (...) {
      failure = std::current_exception();
    }
  }
  T take() {
    if (failure) std::rethrow_exception(failure);
    if constexpr (!std::is_void_v<T>) return std::move(*value);
  }

  std::optional<NonVoid<T>> value;
  std::exception_ptr failure;
};

// Shared by the tasks of when_all(), so that `done` exists until none of them can run.
struct Countdown {
  Countdown(std::size_t count, Completer<void> completer) : left(count), done(std::move(completer)) {}
  std::atomic<std::size_t> left;
  Completer<void> done;
};

}  // namespace detail

// Starts the tasks in order and continues where the last one ends. Returns their results in order, or
// rethrows the first exception in that order.
template <class T>
Task<std::conditional_t<std::is_void_v<T>, void, std::vector<detail::NonVoid<T>>>> when_all(
    std::vector<Task<T>> tasks) {
  std::vector<detail::Captured<T>> results(tasks.size());
  co_await completion<void>([&](Completer<void> done) {
    if (tasks.empty()) return done();
    const auto countdown = std::make_shared<detail::Countdown>(tasks.size(), std::move(done));
    for (std::size_t i = 0; i < tasks.size(); ++i)
      start(results[i].run(tasks[i]), [countdown] {
        if (--countdown->left == 0) countdown->done();
      });
  });
  if constexpr (std::is_void_v<T>) {
    for (auto& result : results) result.take();
  } else {
    std::vector<T> values;
    values.reserve(results.size());
    for (auto& result : results) values.push_back(result.take());
    co_return values;
  }
}

// The rest of this file is for coroutines that share state without locks because they all run on one
// executor.

// Starts `task` on `executor`, and calls `done` when it ends. Unlike with start(), the chain is never
// destroyed early, since that could happen on another thread. So wait for `done` before stopping the
// executor, or the frames leak.
inline void spawn(Executor& executor, Task<void> task, Executor::Work done = [] {}) {
  executor.post([task = std::move(task), done = std::move(done)]() mutable {
    detail::make_root(std::move(task), std::move(done)).handle.resume();
  });
}

// Runs `task`, which may end on any thread, and continues on `executor`.
template <class T>
Task<T> return_to(Executor& executor, Task<T> task) {
  detail::Captured<T> result;
  co_await result.run(task);
  co_await resume_on(executor);
  co_return result.take();
}

// Like completion(), but continues on `executor`.
template <class T, class Begin>
Task<T> callback_result(Executor& executor, Begin begin) {
  T value = co_await completion<T>(std::move(begin));
  co_await resume_on(executor);
  co_return value;
}

// An event with a timed wait; set() wakes all waiters. Must be used only on its executor.
class Signal {
 public:
  explicit Signal(Executor& executor) : executor_(executor) {}
  void set() {
    state_->set = true;
    for (auto& [number, waiter] : std::exchange(state_->waiters, {})) executor_.post(std::move(waiter));
  }
  void clear() { state_->set = false; }
  bool is_set() const { return state_->set; }

  // Waits until the signal is set or `us` microseconds have passed. Returns is_set().
  Task<bool> wait_for(std::int64_t us) {
    const std::shared_ptr<State> state = state_;
    if (state->set || us <= 0) co_return state->set;
    co_await completion<void>([&](Completer<void> done) {
      state->waiters.emplace(++state->waits, std::move(done));
      executor_.post_after(us, [state, number = state->waits, &executor = executor_] {
        if (const auto waiter = state->waiters.extract(number)) executor.post(std::move(waiter.mapped()));
      });
    });
    co_return state->set;
  }

 private:
  struct State {
    bool set = false;
    std::uint64_t waits = 0;
    std::map<std::uint64_t, Completer<void>> waiters;  // by the number of their wait
  };
  Executor& executor_;
  std::shared_ptr<State> state_ = std::make_shared<State>();  // timers and waiters may outlive the signal
};

}  // namespace queen
