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

// What it needs beyond Host. The references outlive it.
struct RaftParts {
  const RaftSettings& settings;
  RecoveredRaft recovered;
  disk::Disk& disk;
  std::string directory;
  Executors& executors;  // used only during the call
  Executors& stages;     // likewise; made the executors of Host, with which Raft shares threads
  Random& random;
  SnapshotStorage& snapshot_storage;
  EntryIndex applied;                      // at startup
  std::function<EntryIndex()> checkpoint;  // returns the index of the last durable checkpoint; thread-safe
  // These three are thread-safe too.
  std::function<std::uint64_t(EntryIndex)> applied_term_at;
  std::function<Trouble()> trouble;  // as far as the owner sees it
  std::function<double()> room_pct;  // of the volume, until writes are refused; 0 while they are
  CrashPoints* crash_points = nullptr;
};

std::unique_ptr<Replicator> make_raft_replicator(Host host, RaftParts parts);

}  // namespace queen::replica
