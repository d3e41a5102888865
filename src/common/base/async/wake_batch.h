// Delays the wake-ups that a thread causes until it has handed over all its work. Otherwise the first item
// wakes the receiver, which pays its fixed costs for that item alone, often on the sender's core.
#pragma once

#include <utility>

#include "base/small_vector.h"
#include "base/unique_function.h"

namespace queen {

// While one exists, its thread must not wait for work that it has posted. Batches may nest.
class WakeBatch {
 public:
  WakeBatch() : outer_(std::exchange(current, this)) {}
  ~WakeBatch() {
    flush();
    current = outer_;
  }
  WakeBatch(const WakeBatch&) = delete;
  WakeBatch& operator=(const WakeBatch&) = delete;

  // Calls `wake` when this thread's batch ends, or now if it has none.
  static void add(UniqueFunction<void()> wake) {
    if (current == nullptr) return wake();
    current->wakes_.push_back(std::move(wake));
  }

  // A call may add further ones, which follow it.
  void flush() {
    for (std::size_t i = 0; i < wakes_.size(); ++i) std::exchange(wakes_[i], nullptr)();
    wakes_.clear();
  }

 private:
  static inline thread_local WakeBatch* current = nullptr;

  WakeBatch* const outer_;
  SmallVector<UniqueFunction<void()>, 8> wakes_;
};

}  // namespace queen
