#include "s3/request_limiter.h"

#include <utility>

namespace queen::s3 {

bool RequestLimiter::try_acquire() {
  const std::lock_guard lock(mutex_);
  if (free_ == 0) {
    has_waiters_ = true;
    return false;
  }
  --free_;
  return true;
}

void RequestLimiter::release() {
  const std::lock_guard lock(mutex_);
  ++free_;
  if (!std::exchange(has_waiters_, false)) return;
  for (const auto& [id, wake] : listeners_) wake();
}

std::uint64_t RequestLimiter::add_listener(std::function<void()> wake) {
  const std::lock_guard lock(mutex_);
  listeners_.emplace(++last_listener_, std::move(wake));
  return last_listener_;
}

void RequestLimiter::remove_listener(std::uint64_t listener) {
  const std::lock_guard lock(mutex_);
  listeners_.erase(listener);
}

}  // namespace queen::s3
