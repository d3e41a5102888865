// Breaks a membership change into steps of one member each (Ongaro, "Consensus: Bridging Theory and
// Practice", section 4.1), and refuses changes that would leave the cluster unable to commit.
#pragma once

#include <optional>
#include <variant>
#include <vector>

#include "replica/cluster.h"

namespace queen::replica {

// What the leader knows.
struct ChangeFacts {
  NodeId self;
  Membership membership;
  std::vector<MemberProgress> progress;  // in the order of membership.members
  EntryIndex commit;
  std::uint64_t promote_lag_max = 0;
  // The response of the node that add_learner names.
  struct Candidate {
    std::uint64_t directory_id = 0;
    std::uint32_t data_version_max = 0;
  };
  std::optional<Candidate> candidate;
  NodeId origin = {};  // the node that requests the change, and repeats the request to each new leader
};

struct ProbeCandidate {};      // ChangeFacts::candidate is needed
struct TransferLeadership {};  // the next step removes the leader, so another one must carry it out
// A result ends the change. A membership is the next one to commit; its index is still the old one.
using ChangeStep = std::variant<MemberChangeResult, Membership, ProbeCandidate, TransferLeadership>;

// Accepts any `change`, and checks all of it before it returns the first step.
ChangeStep next_step(const MemberChange& change, const ChangeFacts& facts);

}  // namespace queen::replica
