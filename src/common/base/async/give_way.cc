#include "base/async/give_way.h"

#include <sched.h>

#include <algorithm>
#include <optional>

namespace queen {
namespace {

thread_local std::optional<YieldSchedule> thread_yield_schedule;

}  // namespace

void give_way() {
  if (!thread_yield_schedule) return;
  const auto start = std::chrono::steady_clock::now();
  if (!thread_yield_schedule->is_due(start)) return;

  ::sched_yield();
  thread_yield_schedule->yielded(start, std::chrono::steady_clock::now());
}

void start_giving_way() {
  if (!thread_yield_schedule) thread_yield_schedule.emplace();
}

void YieldSchedule::yielded(Time start, Time end) {
  constexpr std::chrono::microseconds kWorkBetweenYields{100};
  constexpr int kTimePerWait = 10;
  // Work comes in bursts, so a thread may use the allowance of this much earlier time.
  constexpr std::chrono::seconds kSavedMax{1};

  earned_at_ = std::max(earned_at_, start - kSavedMax) + kTimePerWait * (end - start);
  next_ = std::max(earned_at_, end + kWorkBetweenYields);
}

}  // namespace queen
