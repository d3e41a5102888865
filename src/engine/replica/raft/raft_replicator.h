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

// The dependencies of the Raft replicator that a single node's replicator lacks. The referenced objects must
// outlive the replicator.
struct RaftParts {
  const RaftSettings& settings;
  RecoveredRaft recovered;
  disk::Disk& disk;
  std::string directory;
  Executors& executors;  // creates executors; used only during make_raft_replicator()
  // The factory that made the log's writer and syncer executors, so that Raft can share threads with them.
  // Used only during make_raft_replicator().
  Executors& stages;
  Random& random;
  SnapshotStorage& snapshot_storage;
  EntryIndex applied;                      // the last entry that the store has applied at startup
  std::function<EntryIndex()> checkpoint;  // returns the index of the last durable checkpoint; thread-safe
  // Returns the term of an applied entry. This function, `trouble` and `room_pct` are thread-safe.
  std::function<std::uint64_t(EntryIndex)> applied_term_at;
  std::function<Trouble()> trouble;  // returns the disk problems that the broker has detected
  // Returns the percentage of the volume that can still be filled before the disk usage limit is reached, or
  // 0.
  std::function<double()> room_pct;
  CrashPoints* crash_points = nullptr;
};

std::unique_ptr<Replicator> make_raft_replicator(Host host, RaftParts parts);

}  // namespace queen::replica
