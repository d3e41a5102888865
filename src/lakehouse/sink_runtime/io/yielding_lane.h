// An executor that runs on the thread of another, and lets that one's own work go first.
//
// Thousands of queues may be runnable on the sink's thread at once. They use a lane, and the renewal of
// leases uses the thread directly, so it waits for a few short steps, or one long one, however many are
// queued.
#pragma once

#include <deque>

#include "base/async/executor.h"

namespace queen::sink {

class YieldingLane final : public Executor {
 public:
  // `thread` must have stopped before this object is destroyed. stop() does that.
  explicit YieldingLane(Executor& thread) : thread_(thread) {}

  void post(Work work) override;
  void post_at(std::int64_t mono_us, Work work) override;
  Clock& clock() override { return thread_.clock(); }
  void stop() override;
  void run_until(const std::function<bool()>& done) override { thread_.run_until(done); }

 private:
  void take_turn();

  Executor& thread_;
  Mutex mutex_;
  std::deque<Work> ready_ GUARDED_BY(mutex_);
  bool has_turn_ GUARDED_BY(mutex_) = false;  // take_turn() is posted or running
  bool is_stopped_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::sink
