#include "broker/sequencer/step_meter.h"

#include <algorithm>

#include "base/time_units.h"

namespace queen::broker {
namespace {
constexpr std::int64_t kStepPeriodUs = 30 * kSecondUs;
}  // namespace

void StepMeter::begin() {
  began_mono_us_ = clock_.mono_us();
  if (read_on_ == std::this_thread::get_id() && began_mono_us_ - read_mono_us_ < kMsUs) return;
  read_on_ = std::this_thread::get_id();
  read_mono_us_ = began_mono_us_;
  read_cpu_us_ = clock_.thread_cpu_us();
}

void StepMeter::end() {
  const std::int64_t now_us = clock_.mono_us(), number = now_us / kStepPeriodUs;
  Period& period = periods_[static_cast<std::size_t>(number) % periods_.size()];
  if (period.number != number) {
    period.longest_us = 0;
    period.number = number;
  }

  const std::int64_t elapsed_us = now_us - began_mono_us_, longest_us = period.longest_us;
  if (elapsed_us > longest_us)
    period.longest_us = std::clamp(clock_.thread_cpu_us() - read_cpu_us_, longest_us, elapsed_us);
}

std::int64_t StepMeter::longest_us() const {
  const std::int64_t number = clock_.mono_us() / kStepPeriodUs;
  std::int64_t most_us = 0;
  for (const Period& period : periods_)
    if (period.number >= number - 1) most_us = std::max(most_us, period.longest_us.load());
  return most_us;
}

}  // namespace queen::broker
