// Decides where replicas go. These are pure functions; the leader of the directory group stores the results.
//
// A move copies a whole replica, so the balancer must make few moves, must not endanger a group while it
// moves, and must come to an end. It keeps no state. It counts each node's load as if the moves in the map
// had already ended, so a new leader continues the plan of the previous one and starts no move twice.
//
// plan() works in this order:
// 1. It cancels the moves to nodes that have begun to drain.
// 2. It places new groups, adds missing replicas, and replaces the replicas of draining nodes.
// 3. While some move improves the balance, it starts the best one.
// 4. It spreads the preferred leaders.
//
// The balance is three numbers, compared in this order: the pairs of a group's replicas that share a zone,
// the sum of the squares of the nodes' replica counts, and the same sum for their bytes. A move in step 3
// must lower that triple, so replicas cannot move in circles. With counts of 3, 3 and 1, one replica moves to
// the third node. With 3, 2 and 2 none moves for the count, because the sum would stay the same.
//
// A group moves one voter at a time, and a node receives one replica at a time. Step 3 skips a group unless
// all its replicas are ready, because a move could cost such a group its majority. The replicas of a dead
// node stay until an operator drains it: the node is often only restarting.
#pragma once

#include "placement/map.h"

namespace queen::placement {

struct Plan {
  Map map;  // equal to that of the view if there is nothing to do
  // For each group, why a replica that it needs cannot be placed, or an empty text.
  std::vector<std::string> blocked;
};

// Returns the map with the moves that should start now.
Plan plan(const View& view);

// Returns why the replicas of `node` could not all move to the live nodes, or an empty text if they can.
std::string obstacle_to_drain(View view, NodeId node);

// Returns a learner that the directory group should promote because too few of its voters are not draining,
// or 0.
NodeId next_directory_voter(const View& view);

}  // namespace queen::placement
