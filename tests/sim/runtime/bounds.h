// Makes the bounds of a node small (see base/bound.h), so that short histories reach them.
#pragma once

#include <string>

#include "sim/runtime/node.h"

namespace queen::sim {

// Leaves each bound of each module alone, or draws it small, often at its minimum. It never raises one. The
// bounds of a cluster are drawn only if `node` has its Raft settings already.
void draw_bounds(Rng& rng, NodePlan& node);

// Gives a bound such as "machine.seek_partitions", or all bounds of a module such as "machine", their
// declared values. Returns whether that changes any.
bool restore_bounds(NodePlan& node, std::string_view name);

// Lists the bounds that differ from their declared values, as in "machine.seek_partitions=1". May be empty.
std::string describe_bounds(const NodePlan& node);

}  // namespace queen::sim
