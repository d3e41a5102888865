// Lets a test block until an asynchronous broker call completes, or complete one itself.
#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <optional>

#include "broker/pipeline/submit.h"

namespace queen::broker {

// Returns a Submit that gives each command to `handle`, with the callback that completes it.
inline Submit submit_to(std::function<void(machine::Command, Callback<machine::Outcome>)> handle) {
  return [handle = std::move(handle)](machine::Command command) -> OutcomeTask {
    co_return co_await completion<RequestResult<machine::Outcome>>(
        [&](auto done) { handle(std::move(command), std::move(done)); });
  };
}

// Receives one result. Must outlive the callback.
template <class T>
class ResultWaiter {
 public:
  UniqueFunction<void(T)> callback() {
    return [this](T value) {
      std::lock_guard lock(mutex_);
      value_.emplace(std::move(value));
      ready_.notify_all();
    };
  }
  // Blocks for up to 30 s.
  T get() {
    std::unique_lock lock(mutex_);
    EXPECT_TRUE(ready_.wait_for(lock, std::chrono::seconds(30), [this] { return value_.has_value(); }));
    return std::move(*value_);
  }

 private:
  std::mutex mutex_;
  std::condition_variable ready_;
  std::optional<T> value_;
};

// Runs `task`, and blocks until it has ended.
template <class T>
T result_of(Task<T> task) {
  ResultWaiter<T> waiting;
  start(std::move(task), waiting.callback());
  return waiting.get();
}

}  // namespace queen::broker
