// Turns due timers into messages on every tick, in as many steps as needed. A timer that is already due when
// it is scheduled fires without waiting for the tick. The operator can pause firing with a switch.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>

#include "base/async/executor.h"
#include "base/clock.h"
#include "broker/pipeline/submit.h"
#include "broker/query/state/state_reads.h"
#include "broker/settings.h"

namespace queen::broker {

// Only one step is in flight, so no timer is submitted twice and the timers of a partition stay in order.
// start() and scheduled() are thread-safe. Everything else runs on `timers`, which must be stopped before
// this is destroyed. All references must outlive it.
class TimerFiring {
 public:
  struct Dependencies {
    const StateReads& state;
    Executor& timers;
    Clock& clock;
    Random& random;
    std::function<std::int64_t()> lead_us;  // log time minus wall time
    Logger log;
  };
  TimerFiring(Submit submit, Dependencies deps, TimerSettings settings, std::uint64_t entry_bytes_max);
  void start();
  // Reports that a timer due at `due_us` (log time) has been applied.
  void scheduled(std::int64_t due_us);

 private:
  struct StepResult {
    bool failed = false;      // the whole command failed; retry later
    bool progressed = false;  // a timer was removed or rescheduled
  };

  bool enabled() const { return settings_.tick_us > 0; }
  std::int64_t now_us() const { return deps_.clock.wall_us() + deps_.lead_us(); }
  void tick();
  void poll();
  void submit_step();
  StepResult classify(const RequestResult<machine::Outcome>& response);
  void on_result(StepResult result);

  Submit submit_;
  Dependencies deps_;
  const TimerSettings settings_;
  const std::uint64_t entry_bytes_max_;
  std::atomic<bool> woken_{false};
  // Accessed only on the `timers` executor.
  std::size_t in_flight_ = 0;  // commands of the current step
  bool progressed_ = false;    // one of them made progress
  std::int64_t retry_at_ = 0;
  std::string last_error_;  // the error code last logged; cleared on success
};

}  // namespace queen::broker
