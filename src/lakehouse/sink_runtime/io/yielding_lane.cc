#include "sink_runtime/io/yielding_lane.h"

#include <utility>

#include "base/async/wake_batch.h"

namespace queen::sink {

void YieldingLane::post(Work work) {
  MutexLock lock(mutex_);
  if (is_stopped_) return;
  ready_.push_back(std::move(work));
  if (std::exchange(has_turn_, true)) return;
  lock.unlock();
  thread_.post([this] { take_turn(); });
}

void YieldingLane::post_at(std::int64_t mono_us, Work work) {
  thread_.post_at(mono_us, [this, work = std::move(work)]() mutable { post(std::move(work)); });
}

void YieldingLane::take_turn() {
  constexpr int kStepsPerTurn = 16;
  constexpr std::int64_t kTurnUs = 1000;  // a step for a table with a thousand columns takes much longer
  const std::int64_t ends_us = clock().mono_us() + kTurnUs;
  const WakeBatch wakes;  // the broker gets the calls of many queues together

  for (int step = 0; step < kStepsPerTurn && (step == 0 || clock().mono_us() < ends_us); ++step) {
    MutexLock lock(mutex_);
    has_turn_ = !ready_.empty();
    if (!has_turn_) return;
    Work work = std::move(ready_.front());
    ready_.pop_front();
    lock.unlock();
    work();
  }
  thread_.post([this] { take_turn(); });
}

void YieldingLane::stop() {
  thread_.stop();
  const MutexLock lock(mutex_);
  is_stopped_ = true;
}

}  // namespace queen::sink
