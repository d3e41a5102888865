// Finds the moves that make no progress, and says why.
//
// No single node knows why a move has stopped. The new node knows whether a snapshot arrives, and the group's
// leader knows whether the new node responds and how far it is behind. Both are in their reports, so every
// node can watch every move, and gives the same reason even if one of the two is dead.
#pragma once

#include <map>

#include "placement/map.h"

namespace queen::placement {

// Not thread-safe.
class MoveWatch {
 public:
  // A move is stalled once it has made no progress for `patience_us`.
  explicit MoveWatch(std::int64_t patience_us) : patience_us_(patience_us) {}
  // Sets View::stalled. Call it for each new view. `now_us` is monotonic.
  void update(View& view, std::int64_t now_us);

 private:
  struct Move {
    std::int64_t progress_us = 0;                // when it began, or last made progress
    std::uint64_t lag_entries_min = UINT64_MAX;  // the closest that the replica has come to its leader
  };
  const std::int64_t patience_us_;
  std::map<std::pair<std::size_t, NodeId>, Move> moves_;
};

// Returns why the joining replica on `node` cannot make progress until something is repaired, or an empty
// text. These causes show at once: its node is dead, the replica has failed, or its group has no leader.
std::string failure_of_move(const View& view, std::size_t group, NodeId node);
// Returns the same, or else why the move is in View::stalled.
std::string stall_of_move(const View& view, std::size_t group, NodeId node);

inline constexpr const char* kLeaderless =
    "it has no leader; start its nodes, or run queenctl cluster recover if they are lost";

}  // namespace queen::placement
