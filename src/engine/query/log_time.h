// The current time as readers of the store see it.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/clock.h"
#include "machine/apply/apply.h"

namespace queen::query {

// Returns a lower bound of log time, for readers of the store. It includes the wall clock, as an idle replica
// applies no entries, and stays ahead of a wall clock that was set back.
inline std::int64_t log_time_us(const store::View& view, Clock& clock) {
  return std::max(clock.wall_us(), machine::safe_time_us(view));
}

}  // namespace queen::query
