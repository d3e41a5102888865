// Limits the total size of the operations in progress.
#pragma once

#include <cstdint>
#include <deque>
#include <mutex>

#include "base/async/executor.h"
#include "base/unique_function.h"

namespace queen::api {

// Operations start in the order of their arrival. One that exceeds the capacity runs alone. The caller must
// bound the number that wait. Thread-safe; no call blocks.
class ByteSemaphore {
 public:
  // `executor` must outlive it.
  ByteSemaphore(std::uint64_t capacity, Executor& executor) : capacity_(capacity), executor_(executor) {}

  // Runs `start` before it returns if the bytes are free, and otherwise later on the executor. The operation
  // must call release() once, with the same size.
  void acquire(std::uint64_t bytes, UniqueFunction<void()> start);
  void release(std::uint64_t bytes);

 private:
  struct Waiter {
    std::uint64_t bytes = 0;
    UniqueFunction<void()> start;
  };
  bool try_take(std::uint64_t bytes);

  const std::uint64_t capacity_;
  Executor& executor_;
  std::mutex mutex_;  // guards everything below
  std::uint64_t used_ = 0;
  std::deque<Waiter> waiting_;
};

}  // namespace queen::api
