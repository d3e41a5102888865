// `queen --join`, on both sides. replica/join.h has the protocol.
//
// Joining only supplies settings. A new node learns its id and the settings that all nodes share, and keeps
// them in joined.json of its data directory. Every later start reads that file as the source of settings with
// the lowest precedence, so the rest of the node cannot tell it from one that was configured by hand.
#pragma once

#include <functional>

#include "app/settings.h"
#include "replica/join.h"

namespace queen::app {

// Declares QUEEN_RAFT_JOIN_ADDR and QUEEN_RAFT_ADVERTISE, which the functions below read.
void declare_join_settings(config::Reader& in);

// Adds the settings of joined.json, or else those that --join implies, to `sources`. Returns true if the node
// has yet to join. Changes nothing on disk. Errors: invalid, corrupt, unavailable.
Result<bool> add_joined_settings(config::Sources& sources, disk::Disk& disk);
// Gives a node that has yet to join a peer list with itself, so that its other settings can be checked.
// Errors: invalid.
Status add_provisional_peers(config::Sources& sources, const Host& host);

// The references need to stay valid only during join_cluster().
struct JoinParts {
  const Host& host;
  disk::Disk& disk;
  Random& random;
  // Waits between two attempts. Returns false if the node is to stop instead.
  std::function<bool()> pause;
};

// Asks the members that --join names until one admits this node, writes joined.json and adds its settings to
// `sources`, for which add_joined_settings() has returned true. Returns the value of
// RaftSettings::first_directory_id, or nullopt if it was stopped. Errors: invalid (the node is refused),
// full, unavailable.
Result<std::optional<std::uint64_t>> join_cluster(config::Sources& sources, JoinParts parts);

// Responds to a node that joins. `groups` are those that every node has. The references outlive the task,
// which ends on `executor`.
Task<Bytes> respond_to_joiner(const NodeSettings& settings, std::vector<replica::Cluster*> groups,
                              Executor& executor, bool from_loopback, Bytes request);

}  // namespace queen::app
