// Repeats an operation that may fail for a while, with exponential backoff.
#pragma once

#include <algorithm>
#include <optional>
#include <variant>

#include "base/async/task.h"
#include "base/ids.h"
#include "base/time_units.h"

namespace queen {

// Uniform in [low, high).
inline double uniform(Random& random, double low, double high) {
  return low + (high - low) * (static_cast<double>(random.next() >> 11) * 0x1.0p-53);
}

// Exponential backoff: min(1 s × 2^(n-1), 60 s) × 0.75..1.25, or exactly `retry_after_us` if given.
class Backoff {
 public:
  std::int64_t next_us(Random& random, std::optional<std::int64_t> retry_after_us) {
    const std::int64_t step_us = std::exchange(step_us_, std::min(2 * step_us_, kMinuteUs));
    if (retry_after_us) return std::max<std::int64_t>(0, *retry_after_us);
    return static_cast<std::int64_t>(static_cast<double>(step_us) * uniform(random, 0.75, 1.25));
  }

 private:
  std::int64_t step_us_ = kSecondUs;
};

struct TryAgain {
  std::optional<std::int64_t> after_us;  // overrides the backoff
};
template <class T>
using Attempt = Task<std::variant<T, TryAgain>>;

// Calls `attempt`, which returns an Attempt<T>, until that yields a T. In between it awaits `pause(us)`.
template <class T, class Try, class Pause>
Task<T> retry(Random& random, Try attempt, Pause pause) {
  for (Backoff backoff;;) {
    std::variant<T, TryAgain> result = co_await attempt();
    if (T* done = std::get_if<T>(&result)) co_return std::move(*done);
    const std::int64_t wait_us = backoff.next_us(random, std::get<TryAgain>(result).after_us);
    co_await pause(wait_us);
  }
}

}  // namespace queen
