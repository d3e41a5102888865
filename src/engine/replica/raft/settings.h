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

// An item of QUEEN_RAFT_PEERS.
struct Peer {
  NodeId id;
  std::string raft_address, http_address;  // host:port
};

// An item of QUEEN_RAFT_APPLY_SKIP.
struct EntryToSkip {
  EntryIndex index;
  std::string digest;  // as machine::entry_digest() returns it; empty = not checked
};

struct RaftSettings {
  NodeId self{1};
  std::size_t group = 0, groups = 1;  // this Raft group, and how many the process runs
  // The voters of a new cluster, including this node. After the founding the list only supplies this node's
  // addresses. If it is empty, this node founds a cluster of its own.
  std::vector<Peer> peers;
  bool join = false;           // on an empty directory, wait to be added instead of founding a cluster
  bool force_recover = false;  // become the only voter at startup; may lose acknowledged writes
  std::vector<EntryToSkip> apply_skip;

  std::int64_t heartbeat_us = 100'000;
  std::int64_t election_us = 1'000'000;  // the timeout is random between this and twice this
  std::int64_t clock_skew_max_us = 500'000;
  std::int64_t version_check_us = 1'000'000;  // how often the leader may raise the data version; 0 = never
  std::uint32_t data_version_max = machine::kDataVersion;  // the highest that this node can read

  std::int64_t purge_hold_us = 600'000'000;  // how long the log is kept for a member that makes no progress
  std::uint64_t log_keep = 4096;             // entries kept for such a member even after `purge_hold_us`
  std::uint64_t cache_bytes_max = 128ULL << 20;
  std::uint64_t promote_lag_max = 1000;    // entries
  std::uint64_t snapshot_bytes_per_s = 0;  // of each snapshot that this node receives; 0 = no limit
  Bounds bounds = {};

  // Returns the node that should lead, or 0 for any. Thread-safe. If the function is not set, group g prefers
  // voter g mod n; see PreferredLeader.
  std::function<NodeId()> preferred_leader;
  // Outlives the broker, which starts and stops it. Null if `peers` is empty.
  peer::Transport* transport = nullptr;
  // Called once, on any thread, when a received snapshot is ready. The replica has stopped, and must be
  // opened again to load it.
  std::function<void()> on_snapshot_staged;
};

// Reads the settings that the Raft groups of a node share. `memory_bytes` is one group's part of the memory
// limit. The peers are sorted by id.
RaftSettings read_raft_settings(config::Reader& in, std::string_view host_name, std::uint64_t memory_bytes);

}  // namespace queen::replica
