// Limits the total size of the operations in progress.
#pragma once

#include <cstdint>
#include <deque>
#include <mutex>

#include "base/async/executor.h"
#include "base/unique_function.h"

namespace queen::api {

// Operations start in the order of their arrival. One that exceeds the capacity runs alone.
// Thread-safe; no call blocks.
class ByteSemaphore {
 public:
  static constexpr std::size_t kWaitersMax = 65'536;

  // `executor` must outlive it.
  ByteSemaphore(std::uint64_t capacity, Executor& executor) : capacity_(capacity), executor_(executor) {}

  // Runs `start` before it returns if the bytes are free, and otherwise later on the executor. The operation
  // must call release() once, with the same size. Returns false, and never runs `start`, if kWaitersMax wait.
  [[nodiscard]] bool acquire(std::uint64_t bytes, UniqueFunction<void()> start);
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
