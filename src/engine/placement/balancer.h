// Decides where replicas go. These are pure functions; the leader of the directory group stores the results.
#pragma once

#include "placement/map.h"

namespace queen::placement {

struct Plan {
  Map map;  // equal to that of the view if there is nothing to do
  // By group: why a replica that it needs has no node to go to, or empty.
  std::vector<std::string> blocked;
};

// Places new groups, replaces the replicas of draining nodes, separates zones, evens out the numbers of
// replicas and then their bytes, and spreads leaders. A group moves one voter at a time, and a node receives
// one replica at a time. The replicas of a dead node stay until it is drained.
Plan plan(const View& view);

// Returns why the replicas of `node` could not all move to the live nodes, or an empty text if they can.
std::string obstacle_to_drain(View view, NodeId node);

// Returns a learner that the directory group should promote because it has too few voters that stay, or 0.
NodeId next_directory_voter(const View& view);

}  // namespace queen::placement
