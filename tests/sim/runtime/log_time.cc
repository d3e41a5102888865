#include "sim/runtime/log_time.h"

#include <algorithm>
#include <limits>

namespace queen::sim {
namespace {

constexpr std::int64_t kEndOfTime = std::numeric_limits<std::int64_t>::max();
// Each read of the log clock advances it by at least a microsecond, so it can run ahead.
constexpr std::int64_t kClockSlackUs = 20 * kMsUs;

}  // namespace

void LogTime::note(std::int64_t timestamp_us) {
  SimClock& clock = node_.clock();
  const Mark last = marks_.empty() ? Mark{} : marks_.back();
  marks_.push_back({scheduler_.now_us(), clock.wall_us(), clock.most_ahead_us(),
                    std::max(last.timestamp_us, timestamp_us), node_.boots(),
                    clock.wall_us() < kEpochUs + clock.mono_us() + clock.most_ahead_us()});
}

std::int64_t LogTime::at_most_us() {
  note(0);
  return kEpochUs + node_.clock().mono_us() + marks_.back().ahead_us + kClockSlackUs;
}

std::int64_t LogTime::not_before(std::int64_t log_us) const {
  std::int64_t from = 0;
  for (const Mark& mark : marks_) {
    const std::int64_t at = node_.clock().virtual_time_of(log_us - kClockSlackUs - kEpochUs - mark.ahead_us);
    if (at <= mark.at_us) return std::max(at, from);
    from = mark.at_us;
  }
  return kEndOfTime;
}

// Searches backwards, because the wall clock may pass `log_us` and jump back before the log clock reads it.
std::int64_t LogTime::surely_by(std::int64_t log_us) const {
  std::int64_t by = kEndOfTime;
  for (auto mark = marks_.rbegin(); mark != marks_.rend(); ++mark) {
    if (std::max(mark->wall_us, mark->timestamp_us) < log_us) break;
    by = mark->at_us;
  }
  return by;
}

std::optional<std::int64_t> LogTime::set_back_by(std::int64_t log_us) const {
  std::optional<std::int64_t> by;
  for (std::size_t i = 1; i < marks_.size() && marks_[i - 1].timestamp_us < log_us; ++i)
    if (marks_[i].boot != marks_[i - 1].boot && marks_[i].wall_went_back) by = marks_[i].at_us;
  return by;
}

}  // namespace queen::sim
