// An executor that runs work on the caller's thread, in virtual time. Not thread-safe.
#pragma once

#include "base/async/executor.h"
#include "support/manual_clock.h"

namespace queen {

class ManualExecutor final : public Executor {
 public:
  explicit ManualExecutor(ManualClock& clock) : clock_(clock) {}
  void post(Work work) override { ready_.push_back(std::move(work)); }
  void post_at(std::int64_t mono_us, Work work) override { timers_.emplace(mono_us, std::move(work)); }
  Clock& clock() override { return clock_; }
  void stop() override {
    ready_.clear();
    timers_.clear();
  }
  // Moves the clock from timer to timer.
  void run_until(const std::function<bool()>& done) override;
  // Runs what is ready until nothing is; returns the number of pieces run.
  std::size_t run_ready();
  // Runs what is ready, then moves the clock to each timer in turn until `us` have passed.
  void run_for(std::int64_t us);
  bool idle() const { return ready_.empty() && timers_.empty(); }

 private:
  void take_due();
  bool run_one();

  ManualClock& clock_;
  std::deque<Work> ready_;
  std::multimap<std::int64_t, Work> timers_;
};

}  // namespace queen
