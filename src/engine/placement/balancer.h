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
// 4. If nothing is moving, it starts the best swap: two nodes exchange a large replica for a small one.
// 5. It spreads the preferred leaders.
//
// The balance is three numbers, compared in this order: the pairs of a group's replicas that share a zone,
// the sum of the squares of the nodes' replica counts, and the same sum for their bytes. A move in step 3
// must lower that triple, so replicas cannot move in circles. With counts of 3, 3 and 1, one replica moves to
// the third node. With 3, 2 and 2 none moves for the count, because the sum would stay the same.
//
// A swap lowers the triple too. It leaves the counts alone, crowds no zone, and narrows the gap between the
// bytes of its two nodes. Both halves enter the map together, so neither is ever judged without the other.
// With fixed sizes the triple is bounded below, so the moves end. Sizes do change, which is why a swap must
// narrow the gap by a good part of the fuller node's bytes: a small fluctuation cannot reverse it.
//
// A move by hand may raise the triple, and steps 3 and 4 would then undo it. It therefore pins its group, and
// those steps skip the group until the operator unpins it. Step 2 ignores pins.
//
// A group moves one voter at a time, and a node receives one replica at a time. Steps 3 and 4 skip a group
// unless all its replicas are ready, because a move could cost such a group its majority. The replicas of a
// dead node stay until an operator drains it: the node is often only restarting.
#pragma once

#include "base/request_error.h"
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

struct ManualMove {
  std::size_t group = 0;  // from 1 to the last
  NodeId from, to;
};
// Returns the map with the move started and its group pinned. A repeated request changes nothing. Errors:
// conflict (the text says why).
RequestResult<Map> with_manual_move(const View& view, const ManualMove& move);

// The voters of the directory group change one at a time. A draining voter is replaced: first a learner is
// promoted, and then the draining voter becomes a learner. Apart from that, a learner is promoted only if
// there are too few voters and enough live learners to reach an odd number, because two voters would make the
// failure of either an outage.
//
// These return the node to promote or to demote now, or 0. At most one of them returns a node.
NodeId next_directory_voter(const View& view);
NodeId next_directory_learner(const View& view);

// Returns true if the node is draining and nothing depends on it any more, so that it can be stopped.
bool is_drained(const View& view, const NodeEntry& node);

}  // namespace queen::placement
