// Jitter, interruptible sleeps and log rate limiting.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/async/retry.h"

namespace queen::sink {

// Maximum jitter for events that make many queues contact the bucket at once: startup, recovery and the end
// of an hour or day.
inline constexpr std::int64_t kStartJitterUs = 200'000;
inline constexpr std::int64_t kRestoreJitterUs = 500'000;
inline constexpr std::int64_t kBoundaryJitterUs = 5 * kSecondUs;
// Returns a uniform random delay in [0, max_us).
std::int64_t random_delay_us(Random& random, std::int64_t max_us);

// Wakes a sleeping task when its sink stops or its queue is handed off. Used on a single executor.
class Interrupt {
 public:
  explicit Interrupt(Executor& executor) : executor_(executor), wake_(executor), news_(executor) {}
  void stop();
  void hand_off();
  // Clears the request to hand the queue to another node, so that the task can continue.
  void hand_off_done();
  bool stopping() const { return stopping_; }
  bool any() const { return stopping_ || handing_off_; }

  static constexpr std::int64_t kInterruptedUs = 250'000;
  // Sleeps for `us` or until interrupted. If already interrupted, sleeps for at most `interrupted_us`.
  Task<void> pause(std::int64_t us, std::int64_t interrupted_us = kInterruptedUs);
  // Repeats `attempt` with backoff until it has a result. Each pause is at least `wait_us_min`, but is cut to
  // `interrupted_us` once the task has been asked to stop or hand off its queue.
  template <class T, class Try>
  Task<T> retry(Random& random, Try attempt, std::int64_t wait_us_min = 0,
                std::int64_t interrupted_us = kInterruptedUs) {
    const auto wait = [=, this](std::int64_t us) { return pause(std::max(wait_us_min, us), interrupted_us); };
    return queen::retry<T>(random, std::move(attempt), wait);
  }

  // *News* is whatever may give an idle task work. It stays until take_news(), so none is lost while the task
  // is busy. An interruption is news too.
  void add_news() { news_.set(); }
  bool has_news() const { return news_.is_set(); }
  Task<bool> await_news(std::int64_t us) { return news_.wait_for(us); }
  void take_news() { news_.clear(); }

 private:
  Executor& executor_;
  Signal wake_, news_;
  bool stopping_ = false;
  bool handing_off_ = false;
};

// Allows one log line per kind and period, and counts the suppressed lines. Used on a single executor.
class LogRateLimiter {
 public:
  // Returns nullopt if the line must be suppressed, otherwise the number suppressed since the last line.
  std::optional<std::uint64_t> allow(std::string_view kind, std::int64_t now_mono_us, std::int64_t period_us);

 private:
  struct Kind {
    std::int64_t next_us = 0;
    std::uint64_t suppressed = 0;
  };
  std::map<std::string, Kind, std::less<>> kinds_;  // by kind of log line; callers use a fixed set
};

}  // namespace queen::sink
