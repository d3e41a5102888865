// An interval of time.
#pragma once

#include <algorithm>
#include <boost/describe/class.hpp>
#include <cstdint>

namespace queen {

// In µs since the epoch. Both ends are inclusive.
struct TimeSpan {
  std::int64_t from = 0, to = INT64_MAX;

  bool empty() const { return from > to; }
  bool contains(std::int64_t us) const { return from <= us && us <= to; }
  TimeSpan within(TimeSpan other) const { return {std::max(from, other.from), std::min(to, other.to)}; }
  TimeSpan joined(TimeSpan other) const { return {std::min(from, other.from), std::max(to, other.to)}; }
  bool overlaps(TimeSpan other) const { return !within(other).empty(); }
  auto operator<=>(const TimeSpan&) const = default;
};
BOOST_DESCRIBE_STRUCT(TimeSpan, (), (from, to))

}  // namespace queen
