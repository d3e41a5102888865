// The current time as readers of the store see it.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/clock.h"
#include "machine/apply/apply.h"

namespace queen::query {

// Returns a lower bound of the timestamp that the next log entry will have. The time of the last applied
// entry alone would stand still on an idle replica, and the wall clock alone may have been set back, so this
// is the later of the two.
inline std::int64_t log_time_us(const store::View& view, Clock& clock) {
  return std::max(clock.wall_us(), machine::safe_time_us(view));
}

}  // namespace queen::query
