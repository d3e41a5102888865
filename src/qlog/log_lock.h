// The exclusive lock that protects changes to a log's files. It is held across I/O.
#pragma once

#include <condition_variable>
#include <mutex>

namespace queen::qlog::detail {

// Satisfies Lockable; any thread may unlock it. The writer locks every log of a group, possibly thousands, in
// no fixed order. That cannot deadlock because all other threads use try_lock(). This is not a std::mutex
// because ThreadSanitizer would report the lock order and supports only 64 held mutexes.
class LogLock {
 public:
  void lock() {
    std::unique_lock guard(mutex_);
    freed_.wait(guard, [this] { return !taken_; });
    taken_ = true;
  }

  bool try_lock() {
    const std::lock_guard guard(mutex_);
    if (taken_) return false;
    taken_ = true;
    return true;
  }

  void unlock() {
    // Notify under the mutex, because the woken thread may destroy this object.
    const std::lock_guard guard(mutex_);
    taken_ = false;
    freed_.notify_one();
  }

 private:
  std::mutex mutex_;  // guards taken_; never held across I/O
  std::condition_variable freed_;
  bool taken_ = false;
};

}  // namespace queen::qlog::detail
