#include "sink_runtime/io/backoff.h"

#include <algorithm>

namespace queen::sink {

std::int64_t random_delay_us(Random& random, std::int64_t max_us) {
  return static_cast<std::int64_t>(uniform(random, 0, static_cast<double>(max_us)));
}

void Interrupt::stop() {
  stopping_ = true;
  wake_.set();
  news_.set();
}

void Interrupt::hand_off() {
  handing_off_ = true;
  wake_.set();
  news_.set();
}

void Interrupt::hand_off_done() {
  handing_off_ = false;
  if (!stopping_) wake_.clear();
}

Task<void> Interrupt::pause(std::int64_t us, std::int64_t interrupted_us) {
  if (any()) {
    co_await sleep_for(executor_, std::min(us, interrupted_us));
  } else {
    co_await wake_.wait_for(us);
  }
}

std::optional<std::uint64_t> LogRateLimiter::allow(std::string_view kind, std::int64_t now_mono_us,
                                                   std::int64_t period_us) {
  auto found = kinds_.find(kind);
  if (found == kinds_.end()) found = kinds_.emplace(std::string(kind), Kind{}).first;
  Kind& line = found->second;
  if (now_mono_us < line.next_us) {
    ++line.suppressed;
    return std::nullopt;
  }
  line.next_us = now_mono_us + period_us;
  return std::exchange(line.suppressed, 0);
}

}  // namespace queen::sink
