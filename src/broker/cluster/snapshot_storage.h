// Creates snapshots from the checkpoint and the queue logs of this node, and checks those of other nodes.
#pragma once

#include <memory>

#include "broker/maintenance/checkpointer.h"
#include "broker/node_context.h"
#include "replica/raft/snapshot/snapshots.h"

namespace queen::broker {

// `checkpointer` is not used before create(). It and the objects that `node` refers to must outlive the
// result, and the threads of `node` must be stopped before the result is destroyed.
std::unique_ptr<replica::SnapshotStorage> make_snapshot_storage(const NodeContext& node,
                                                                Checkpointer& checkpointer);

}  // namespace queen::broker
