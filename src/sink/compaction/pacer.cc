#include "sink/compaction/pacer.h"

#include <algorithm>

namespace queen::sink {

void Pacer::record(const Step& step) {
  constexpr std::int64_t kRecentSteps = 64;
  constexpr std::int64_t kWakeUpUs = 200;  // of a thread on an idle core
  const std::int64_t waited_us = step.ended_at_us - step.posted_at_us - step.cpu_us - kWakeUpUs;
  ran_us_ += step.cpu_us - ran_us_ / kRecentSteps;
  // One long stall is no sign of contention.
  waited_us_ += std::clamp<std::int64_t>(waited_us, 0, 2 * step.cpu_us) - waited_us_ / kRecentSteps;
  if (contended()) next_step_at_us_ = std::max(next_step_at_us_, step.posted_at_us) + kSlowdown * step.cpu_us;
}

bool Pacer::contended() const {
  constexpr std::int64_t kWaitPercentMax = 10;
  return 100 * waited_us_ > kWaitPercentMax * ran_us_;
}

}  // namespace queen::sink
