// A bound on a search, a page, a step or a batch.
//
// Most bounds are so large that no test reaches them, so the code that runs at a bound would run first in
// production. Each module therefore declares its bounds in the struct `Bounds` of its bounds.h, and the
// simulator makes them small, as FoundationDB does with its knobs. A small bound may make work slower, but
// must neither stop it nor lose any of it.
//
// Bounds are not settings: the product always runs with the declared values. A limit of a format, or one at
// which a client's request is refused, is not a bound.
#pragma once

#include <concepts>
#include <cstdint>

#include "base/invariant.h"

namespace queen {

// The smallest value of a bound with which its users must still make progress.
struct AtLeast {
  std::int64_t value;
};

// Converts to its value. All bounds have one size, so a struct of them has no padding, and the simulator can
// tell from its size whether its description lists every member.
template <std::integral T>
class Bound {
 public:
  constexpr Bound(std::int64_t value, AtLeast minimum)
      : value_(value), declared_(value), minimum_(minimum.value) {}

  constexpr operator T() const { return get(); }  // NOLINT: implicit by design
  constexpr T get() const { return static_cast<T>(value_); }
  constexpr std::int64_t declared() const { return declared_; }
  constexpr std::int64_t minimum() const { return minimum_; }

  // For tests. A bound never exceeds its declared value, so estimates and formats may rely on that.
  void shrink_to(std::int64_t value) {
    INVARIANT(minimum_ <= value && value <= declared_, "{} is outside {} to {}", value, minimum_, declared_);
    value_ = value;
  }

 private:
  std::int64_t value_, declared_, minimum_;
};

}  // namespace queen
