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
  // Runs tasks until `done` returns true, advancing the clock to the next timer whenever none is ready.
  void run_until(const std::function<bool()>& done) override;
  // Runs tasks until none is ready. Returns the number run.
  std::size_t run_ready();
  // Advances the clock by `us`, running each task when it is due.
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
