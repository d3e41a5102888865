// Shows the progress of a run in the queue's status, and keeps the run within the node's memory budget.
#pragma once

#include <cstdint>
#include <optional>

#include "mirror/window/window_engine.h"
#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

QueueState state_of(EngineState state);

class RunStatus {
 public:
  explicit RunStatus(QueueContext& context) : context_(context) {}

  // Publishes the engine's status and its use of memory. If memory is short, it has the engine read less or
  // close its window.
  void publish(WindowEngine& engine);
  // Notes a safe time that the broker has just reported.
  void update_safe_time(std::int64_t safe_time);
  // Takes over the times that the queue's row has reached in its sleep, so that they never go back.
  void keep_times_of_sleep();
  // Asks the broker for the safe time and publishes the lag, if no discovery has done so for `max_age_us`, as
  // during a long upload.
  Task<void> refresh_lag(std::int64_t max_age_us);

 private:
  void report_lag();
  void keep_within_budget(WindowEngine& engine, const EngineStatus& status);

  QueueContext& context_;
  std::optional<std::int64_t> safe_time_;  // the highest that the broker has reported
  std::int64_t slept_through_ = INT64_MIN;
  std::int64_t safe_time_seen_us_ = 0;  // monotonic time of its last report
};

}  // namespace queen::sink
