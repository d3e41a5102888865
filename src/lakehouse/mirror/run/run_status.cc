#include "mirror/run/run_status.h"

#include <algorithm>
#include <utility>

namespace queen::sink {

QueueState state_of(EngineState state) {
  if (state == EngineState::intent) return QueueState::intent;
  if (state == EngineState::upload) return QueueState::upload;
  return state == EngineState::commit ? QueueState::commit : QueueState::filling;
}

void RunStatus::publish(WindowEngine& engine) {
  const EngineStatus status = engine.status();
  QueueRow& row = context_.row;
  row.state = state_of(status.state);
  row.k = status.k;
  row.t_end = status.t_end;
  row.complete_through =
      status.complete_through.transform([this](std::int64_t time) { return std::max(time, slept_through_); });
  row.redo = status.redo;
  if (!status.redo && status.safe_time) row.failing = false;
  row.buffered_bytes = status.buffered_weight;
  row.partitions = status.partitions;
  row.swept_partitions = status.swept_partitions;
  report_lag();

  context_.report_memory(status.buffered_weight + status.closed_weight);
  context_.set_checkpoint_bytes(status.checkpoint_bytes);
  context_.publish();
  keep_within_budget(engine, status);
}

void RunStatus::keep_within_budget(WindowEngine& engine, const EngineStatus& status) {
  const MemoryBudget& memory = context_.sink.shared.memory;
  // When the tenant is over its memory budget, the sink stops reading ahead, and reads only the records that
  // its next lake commit needs.
  engine.set_read_pace(memory.exceeded(context_.memory_key) ? WindowEngine::ReadPace::narrow
                                                            : WindowEngine::ReadPace::full);
  if (status.state != EngineState::filling || !memory.must_close(context_.memory_key)) return;
  engine.force_close();
  if (const auto suppressed = context_.sink.limit.allow("memory", context_.now_us(), kLogIntervalUs))
    context_.log.info("memory_budget_closes_window", {{"buffered", status.buffered_weight},
                                                      {"total", memory.total()},
                                                      {"limit", memory.limit()},
                                                      {"suppressed", *suppressed}});
}

void RunStatus::update_safe_time(std::int64_t safe_time) {
  safe_time_ = std::max(safe_time_.value_or(safe_time), safe_time);
  safe_time_seen_us_ = context_.now_us();
}

void RunStatus::keep_times_of_sleep() {
  update_safe_time(context_.row.safe_time.value());
  slept_through_ = context_.row.complete_through.value();
}

Task<void> RunStatus::refresh_lag(std::int64_t max_age_us) {
  if (context_.now_us() - safe_time_seen_us_ < max_age_us) co_return;

  // Thousands of queues may be waiting for their turn, and would each ask for the same time.
  const std::optional<QuietTime> shared = context_.sink.quiet;
  if (shared && context_.now_us() - shared->seen_us < max_age_us && !context_.absent) {
    update_safe_time(shared->safe_time);
    safe_time_seen_us_ = shared->seen_us;
  } else {
    ChangedRequest one_row;
    one_row.limit = 1;
    const auto page = co_await context_.sink.calls.changed(context_.queue, std::move(one_row));
    if (!page || page->outcome != Discovered::ok) co_return;
    update_safe_time(page->safe_time);
  }

  report_lag();
  context_.publish();
}

// Updates how far the lake lags behind the log. The health check also gets the time at which the log was last
// observed, so that a stuck sink that keeps reporting an old, small lag does not seem up to date.
void RunStatus::report_lag() {
  QueueRow& row = context_.row;
  row.safe_time = safe_time_;
  row.lag_us.reset();
  if (!safe_time_ || !row.complete_through) return;
  row.lag_us = std::max<std::int64_t>(0, *safe_time_ - *row.complete_through);
  context_.sink.board.health_report(context_.queue, *row.lag_us, safe_time_seen_us_);
}

}  // namespace queen::sink
