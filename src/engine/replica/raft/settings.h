// The settings of a cluster node.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "machine/model/effects.h"
#include "peer/transport.h"
#include "replica/bounds.h"

namespace queen::config {
class Reader;
}

namespace queen::replica {

class HistoryStore;

// One node of the peer list, the setting QUEEN_RAFT_PEERS.
struct Peer {
  NodeId id;
  std::string raft_address, http_address;  // host:port
};

// A log entry that the operator has asked to skip, in QUEEN_RAFT_APPLY_SKIP, because no node can apply it.
struct EntryToSkip {
  EntryIndex index;
  // The hash that the entry must have (machine::entry_digest()), which guards against skipping the wrong
  // entry; empty = not checked.
  std::string digest;
};

struct RaftSettings {
  NodeId self{1};
  std::size_t group = 0, groups = 1;  // the number of this Raft group, and how many groups the process runs
  // The voters of a new cluster, including this node. Once the cluster exists, the list only supplies this
  // node's addresses. If it is empty, this node creates a cluster of its own.
  std::vector<Peer> peers;
  bool join = false;     // on an empty directory, wait to be added instead of founding a cluster
  bool placed = false;   // each group but the first is on only some of the nodes
  bool standby = false;  // this node belongs to a second site, unless a recovery has promoted it
  // The id that an empty directory gets if the node knows no history of the group; 0 = a random one. A node
  // that joins has told it to the cluster.
  std::uint64_t first_directory_id = 0;
  std::vector<EntryToSkip> apply_skip;

  std::int64_t heartbeat_us = 100'000;
  // The election timeout is random between this value and twice this value.
  std::int64_t election_us = 1'000'000;
  std::int64_t clock_skew_max_us = 500'000;
  // How often the leader checks whether all members can read a newer data format, and switches to it; 0 =
  // never.
  std::int64_t version_check_us = 1'000'000;
  // The highest version of the data format that this node can read.
  std::uint32_t data_version_max = machine::kDataVersion;

  std::int64_t purge_hold_us = 600'000'000;  // how long the log is kept for a member that makes no progress
  // How many of the newest log entries are still kept for a member that has made no progress for
  // `purge_hold_us`.
  std::uint64_t log_keep = 4096;
  std::uint64_t cache_bytes_max = 128ULL << 20;
  // The most entries that a learner may lack when it is promoted to voter.
  std::uint64_t promote_lag_max = 1000;
  // The download rate limit for each snapshot that this node receives; 0 = no limit.
  std::uint64_t snapshot_bytes_per_s = 0;
  Bounds bounds = {};

  // Returns the node that should lead, or 0 for any. Thread-safe. If the function is not set, Raft group g
  // prefers voter number g mod n of its n voters; see PreferredLeader.
  std::function<NodeId()> preferred_leader;
  // The connections to the other nodes. It must outlive the broker, which starts and stops it. Null if
  // `peers` is empty.
  peer::Transport* transport = nullptr;
  // Called once, on any thread, when a received snapshot is ready. The replica has stopped, and must be
  // opened again to load it.
  std::function<void()> on_snapshot_staged;

  // The node's record of its groups' histories. It must outlive the broker. If it is null, the replica
  // records none and never stops for one.
  HistoryStore* histories = nullptr;
  // Returns false for a cluster id that may be that of an abandoned founding. Thread-safe. If the function is
  // not set, every cluster id is a history of the group.
  std::function<bool(std::uint64_t cluster_id)> is_established;
  // Like `on_snapshot_staged`, when the next boot has to set the copy aside or to recover it.
  std::function<void()> on_history_changed;
};

// Reads QUEEN_RAFT_NODE_ID.
NodeId read_node_id(config::Reader& in, std::string_view host_name);
// Reads the settings that the Raft groups of a node share. `memory_bytes` is one Raft group's share of the
// node's memory limit. The peers are sorted by id.
RaftSettings read_raft_settings(config::Reader& in, std::string_view host_name, std::uint64_t memory_bytes);

}  // namespace queen::replica
