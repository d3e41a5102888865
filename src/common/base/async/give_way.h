// Lets a background thread offer its core to the threads that wait for it.
//
// A low priority is not enough. Linux may choose a background thread although a request thread is ready to
// run, and reconsiders only at the next timer tick, up to 4 ms later, even if another core is idle.
#pragma once

#include <chrono>

namespace queen {

// Yields the core if the calling thread's YieldSchedule allows it. Call it between the steps of long work,
// without holding a lock. It does nothing on a thread that has not called start_giving_way().
void give_way();

// Enables give_way() on the calling thread. run_in_background() calls it.
void start_giving_way();

// Decides when one thread yields. Not thread-safe.
//
// A thread that yields loses the rest of its time slice. On saturated cores it would do almost no work if it
// yielded after every step. So it may spend only a tenth of the time waiting in yields.
class YieldSchedule {
 public:
  using Time = std::chrono::steady_clock::time_point;

  bool is_due(Time now) const { return now >= next_; }
  // Notes a yield that was called at `start` and returned at `end`.
  void yielded(Time start, Time end);

 private:
  Time next_;
  Time earned_at_;  // when enough time has passed to allow all waits so far
};

}  // namespace queen
