// Checks of what peers and proposers pass to Consensus. raft-rs trusts its input, and panics on some of it.
#pragma once

#include <vector>

#include "replica/raft/consensus/message.h"
#include "replica/raft/consensus/raft_core.h"

namespace queen::replica {

// Returns false if `message` is one that no correct node could send to `self`, in any state.
bool is_well_formed(const RaftMessage& message, NodeId self);

// Returns whether an append or a heartbeat disagrees with `log` about the term of a committed entry, that is,
// one up to `commit`.
bool contradicts_committed(const RaftMessage& message, const LogIndex& log, EntryIndex commit);

// Returns whether a leader of `term` may append `entries` to `log`.
bool is_valid_proposal(const std::vector<EntryPtr>& entries, const LogIndex& log, std::uint64_t term);

// Returns the nodes that join, leave, or change between voter and learner. Those that become voters come
// first.
std::vector<NodeId> changed_members(const Membership& before, const Membership& after);

}  // namespace queen::replica
