// Checks of what peers and proposers pass to Consensus. raft-rs trusts its input, and panics on some of it.
#pragma once

#include <vector>

#include "replica/raft/consensus/message.h"
#include "replica/raft/consensus/raft_core.h"

namespace queen::replica {

// Returns false if no correct node sends `message` to `self`, whatever their states are.
bool is_well_formed(const RaftMessage& message, NodeId self);

// Returns whether an append or a heartbeat gives another term than `log` does to an entry up to `commit`.
bool contradicts_committed(const RaftMessage& message, const LogIndex& log, EntryIndex commit);

// Returns whether a leader of `term` may append `entries` to `log`.
bool is_valid_proposal(const std::vector<EntryPtr>& entries, const LogIndex& log, std::uint64_t term);

// Returns the nodes that join, leave, or change between voter and learner. Those that become voters come
// first.
std::vector<NodeId> changed_members(const Membership& before, const Membership& after);

}  // namespace queen::replica
