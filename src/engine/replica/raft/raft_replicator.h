// The replicator of a cluster node: an entry is committed once a majority of the voters has synced it. See
// docs/internals/cluster.md.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "replica/raft/peers/peer_message.h"
#include "replica/raft/recovery.h"
#include "replica/raft/snapshot/snapshots.h"
#include "replica/replicator.h"

namespace queen::replica {

// What the Raft replicator needs beyond Host. The references outlive the replicator.
struct RaftParts {
  const RaftSettings& settings;
  RecoveredRaft recovered;
  disk::Disk& disk;
  std::string directory;
  Executors& executors;  // used only during make_raft_replicator()
  // The source of the executors of Host, so that Raft shares threads with them. Used only during
  // make_raft_replicator().
  Executors& stages;
  Random& random;
  SnapshotStorage& snapshot_storage;
  EntryIndex applied;                      // at startup
  std::function<EntryIndex()> checkpoint;  // returns the index of the last durable checkpoint; thread-safe
  // The next three functions are thread-safe too.
  std::function<std::uint64_t(EntryIndex)> applied_term_at;
  std::function<Trouble()> trouble;  // what the owner knows to be wrong with the disk
  std::function<double()> room_pct;  // the percentage of the volume that is left below the disk limit, or 0
  CrashPoints* crash_points = nullptr;
};

std::unique_ptr<Replicator> make_raft_replicator(Host host, RaftParts parts);

}  // namespace queen::replica
