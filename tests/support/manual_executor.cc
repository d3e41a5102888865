#include "support/manual_executor.h"

#include "base/invariant.h"

namespace queen {

void ManualExecutor::take_due() {
  const std::int64_t now = clock_.mono_us();
  while (!timers_.empty() && timers_.begin()->first <= now) {
    ready_.push_back(std::move(timers_.begin()->second));
    timers_.erase(timers_.begin());
  }
}

bool ManualExecutor::run_one() {
  take_due();
  if (ready_.empty()) return false;
  Work work = std::move(ready_.front());
  ready_.pop_front();
  work();
  return true;
}

std::size_t ManualExecutor::run_ready() {
  std::size_t count = 0;
  while (run_one()) ++count;
  return count;
}

void ManualExecutor::run_until(const std::function<bool()>& done) {
  while (!done()) {
    if (run_one()) continue;
    INVARIANT(!timers_.empty(), "no tasks remain, but the condition is still false");
    clock_.advance(timers_.begin()->first - clock_.mono_us());
  }
}

void ManualExecutor::run_for(std::int64_t us) {
  const std::int64_t end = clock_.mono_us() + us;
  run_ready();
  while (!timers_.empty() && timers_.begin()->first <= end) {
    clock_.advance(timers_.begin()->first - clock_.mono_us());
    run_ready();
  }
  if (clock_.mono_us() < end) clock_.advance(end - clock_.mono_us());
}

}  // namespace queen
