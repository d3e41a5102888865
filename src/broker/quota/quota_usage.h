// Quota accounting for one resource of one tenant. Not thread-safe.
#pragma once

#include <cstdint>
#include <optional>

namespace queen::broker {

// Estimates usage as the last count of the rows plus the charges since. A charge that the count also saw is
// counted twice until the next count, so the estimate is never too low.
class QuotaUsage {
 public:
  // Returns whether `adds` more fit under `cap` (0 = unlimited). A tenant that reaches the cap is blocked
  // until a count is below `release_percent` of it. Nothing fits before the first count.
  bool fits(std::int64_t adds, std::int64_t cap, std::int64_t release_percent) {
    if (cap == 0 || adds == 0) return true;
    if (!counted_) return false;
    if (blocked_) return false;
    if (used() + adds <= cap) return true;
    // One oversized request does not block smaller ones.
    blocked_ = !below(cap, release_percent);
    return false;
  }
  void take(std::int64_t adds) { in_flight_ += adds; }
  // Ends a charge made by take(). It is refunded unless `spent`.
  void settle(std::int64_t adds, bool spent) {
    in_flight_ -= adds;
    if (spent) since_ += adds;
  }
  // Starts a count, which will include all charges settled so far.
  void begin_count() {
    before_ += since_;
    since_ = 0;
  }
  void end_count(std::int64_t used_now, std::int64_t cap, std::int64_t release_percent) {
    counted_ = used_now;
    before_ = 0;
    if (cap == 0 || below(cap, release_percent)) blocked_ = false;
  }
  bool counted() const { return counted_.has_value(); }
  bool above(std::int64_t cap, std::int64_t percent) const {
    return cap > 0 && (blocked_ || !below(cap, percent));
  }
  std::int64_t used() const { return counted_.value_or(0) + before_ + since_ + in_flight_; }

 private:
  // Uses floating point, so that a percentage of a small cap does not round to 0.
  bool below(std::int64_t cap, std::int64_t percent) const {
    return static_cast<double>(used()) * 100 < static_cast<double>(cap) * static_cast<double>(percent);
  }
  std::optional<std::int64_t> counted_;
  std::int64_t before_ = 0, since_ = 0, in_flight_ = 0;
  bool blocked_ = false;
};

}  // namespace queen::broker
