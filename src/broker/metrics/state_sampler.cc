#include "broker/metrics/state_sampler.h"

#include <algorithm>

namespace queen::broker {

void StateSampler::start() {
  parts_.executor.post_after(interval_us_, [this] { run_slice(); });
}

std::shared_ptr<const StateSample> StateSampler::latest() const {
  if (!parts_.leading()) return nullptr;
  const std::lock_guard lock(mutex_);
  return latest_;
}

void StateSampler::publish(std::shared_ptr<const StateSample> sample) {
  const std::lock_guard lock(mutex_);
  latest_.swap(sample);
}

void StateSampler::run_slice() {
  if (!parts_.leading()) {
    scans_.clear();
    publish(nullptr);
    return start();
  }
  Clock& clock = parts_.executor.clock();
  const std::int64_t started_us = clock.mono_us();
  if (scans_.empty()) {
    scans_ = parts_.make_scans();
    sample_ = std::make_shared<StateSample>(series_max_);
    sample_->started_mono_us = started_us;
  }
  std::int64_t worked_us = 0;
  while (!scans_.empty() && worked_us < kSliceUs) {
    if (!scans_.front()->step(*sample_)) scans_.erase(scans_.begin());
    worked_us = clock.mono_us() - started_us;
  }
  std::int64_t pause_us = std::min(worked_us * kPausePerWork, kPauseUsMax);
  if (scans_.empty()) {
    publish(std::move(sample_));
    pause_us = std::max(pause_us, interval_us_);
  }
  parts_.executor.post_after(pause_us, [this] { run_slice(); });
}

}  // namespace queen::broker
