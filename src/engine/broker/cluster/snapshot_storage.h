// Creates snapshots from the checkpoint and the queue logs of this node, and checks those of other nodes and
// of backups.
#pragma once

#include <memory>

#include "broker/replica_context.h"
#include "broker/sequencer/checkpointer.h"
#include "replica/raft/snapshot/snapshots.h"

namespace queen::broker {

// `checkpointer` is not used before create(). It and the objects that `context` refers to must outlive the
// result, and the threads of `context` must be stopped before the result is destroyed.
std::unique_ptr<replica::SnapshotStorage> make_snapshot_storage(const ReplicaContext& context,
                                                                Checkpointer& checkpointer);

// What creating or verifying a snapshot needs from the node. The references are borrowed for one call.
struct SnapshotHost {
  const Settings& settings;
  disk::Disk& disk;
  Clock& clock;
  Logger log;
};
// Checks that `directory` holds an intact snapshot at the Raft index and term `position`. Needs no running
// replica.
Status verify_snapshot(const SnapshotHost& host, const std::string& directory,
                       replica::SnapshotStorage::Position position);

}  // namespace queen::broker
