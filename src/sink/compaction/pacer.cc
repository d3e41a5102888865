#include "sink/compaction/pacer.h"

#include <algorithm>
#include <utility>

namespace queen::sink {

void Pacer::record(std::int64_t elapsed_us, std::int64_t cpu_us) {
  constexpr std::int64_t kRecentSteps = 32, kWaitPercentMax = 10;
  cpu_us = std::min(cpu_us, elapsed_us);
  ran_us_ += cpu_us - ran_us_ / kRecentSteps;
  // One long stall is no sign of contention.
  waited_us_ += std::min(elapsed_us - cpu_us, cpu_us) - waited_us_ / kRecentSteps;
  if (100 * waited_us_ > kWaitPercentMax * ran_us_) pause_us_ += kSlowdown * cpu_us - elapsed_us;
}

std::int64_t Pacer::take_pause_us() {
  return std::max<std::int64_t>(std::exchange(pause_us_, 0), 0);
}

}  // namespace queen::sink
