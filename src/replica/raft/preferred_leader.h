// Spreads the leaders of several Raft groups over the nodes: group g prefers voter g mod n, in id order.
#pragma once

#include <cstdint>
#include <optional>

#include "replica/cluster.h"

namespace queen::replica {

// Times are monotonic, in µs. Not thread-safe.
class PreferredLeader {
 public:
  explicit PreferredLeader(std::size_t group) : group_(group) {}

  // Records that `from` gave its leadership to this node. It had a reason, so it does not get it back soon.
  void on_handed_over(NodeId from, std::int64_t now_us);

  struct Leading {
    NodeId self;
    std::uint64_t term = 0;
    EntryIndex last;
    const Membership& membership;
    const std::vector<MemberProgress>& progress;
  };
  // Returns the voter to which the leader should transfer its role now, and counts that as an attempt.
  std::optional<NodeId> next_transfer(const Leading& leading, std::int64_t now_us);

 private:
  const std::size_t group_;
  NodeId handed_over_by_;
  std::int64_t handed_over_us_ = 0;
  std::uint64_t attempt_term_ = 0;
  std::int64_t next_attempt_us_ = 0, interval_us_ = 0;
};

}  // namespace queen::replica
