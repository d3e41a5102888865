// Bounds the node's log time from outside, in virtual time. Log time advances with the node's clock and is
// never behind its wall clock or an applied timestamp.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "sim/runtime/node.h"

namespace queen::sim {

class LogTime {
 public:
  explicit LogTime(SimNode& node, const Scheduler& scheduler) : node_(node), scheduler_(scheduler) {}

  // Samples the clocks. Call before and after each request, with the newest timestamp received or 0.
  void note(std::int64_t timestamp_us);
  // Returns the newest timestamp observed.
  std::int64_t timestamp_us() const { return marks_.empty() ? 0 : marks_.back().timestamp_us; }

  // Returns an upper bound on the current log time.
  std::int64_t at_most_us();

  // Return the earliest and the latest virtual time at which log time passed `log_us`, or INT64_MAX if it may
  // never have.
  std::int64_t not_before(std::int64_t log_us) const;
  std::int64_t surely_by(std::int64_t log_us) const;
  // Returns the last virtual time at which a restart after a backward clock jump may have reset log time to
  // below `log_us`.
  std::optional<std::int64_t> set_back_by(std::int64_t log_us) const;

 private:
  struct Mark {
    std::int64_t at_us = 0;     // virtual time
    std::int64_t wall_us = 0;   // of the node
    std::int64_t ahead_us = 0;  // SimClock::most_ahead_us()
    std::int64_t timestamp_us = 0;
    std::uint64_t boot = 0;
    bool wall_went_back = false;
  };

  SimNode& node_;
  const Scheduler& scheduler_;
  std::vector<Mark> marks_;
};

}  // namespace queen::sim
