#include "api/common/byte_semaphore.h"

#include <vector>

namespace queen::api {

bool ByteSemaphore::try_take(std::uint64_t bytes) {
  if (used_ > 0 && used_ + bytes > capacity_) return false;
  used_ += bytes;
  return true;
}

bool ByteSemaphore::acquire(std::uint64_t bytes, UniqueFunction<void()> start) {
  std::unique_lock lock(mutex_);
  if (waiting_.size() == kWaitersMax) return false;
  if (waiting_.empty() && try_take(bytes)) {
    lock.unlock();
    start();
  } else {
    waiting_.push_back({bytes, std::move(start)});
  }
  return true;
}

void ByteSemaphore::release(std::uint64_t bytes) {
  std::vector<UniqueFunction<void()>> admitted;
  {
    const std::lock_guard lock(mutex_);
    used_ -= bytes;
    for (; !waiting_.empty() && try_take(waiting_.front().bytes); waiting_.pop_front())
      admitted.push_back(std::move(waiting_.front().start));
  }
  for (auto& start : admitted) executor_.post(std::move(start));
}

}  // namespace queen::api
