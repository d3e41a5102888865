// Turns the members' positions in the log into times. Every node keeps this record from the leader's views,
// so a new leader continues where the last one was, and no clocks are compared.
#pragma once

#include <map>

#include "replica/raft/peers/peer_message.h"

namespace queen::replica {

// Computes each member's lag as the age of the oldest committed entry that it lacks. The age counts from when
// this node learned of the commit, so it never exceeds the node's uptime. A long lag may be overstated by a
// tenth. Not thread-safe.
class MemberLag {
 public:
  // Sets MemberProgress::lag_us and no_copy of every member. Call it every tick. `now_us` is monotonic.
  void measure(LeaderView& view, std::int64_t now_us);

 private:
  struct Commit {
    EntryIndex after;  // the entries above this one were committed at `at_us` or later
    std::int64_t at_us = 0;
  };
  struct Known {
    EntryIndex matched;
    // `unknown` is for a member that has been silent since this node started.
    enum class Copy : std::uint8_t { unknown, missing, present } copy = Copy::unknown;
  };
  void thin_out(std::int64_t now_us);

  // Samples of when entries were committed, oldest first. The first sample has `after` = 0.
  std::vector<Commit> commits_;
  EntryIndex committed_;
  std::map<NodeId, Known> members_;
};

}  // namespace queen::replica
