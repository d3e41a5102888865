// What the parts of the Raft replicator share.
#pragma once

#include <memory>

#include "base/async/executor.h"
#include "base/log.h"
#include "replica/raft/consensus/consensus.h"
#include "replica/raft/peers/learner_hold.h"
#include "replica/raft/peers/peer_links.h"
#include "replica/raft/settings.h"

namespace queen::replica {

// The replicator owns everything referenced here. The parts run on the Raft thread unless they say otherwise.
struct RaftContext {
  const RaftSettings& settings;
  Executor& thread;
  Random& random;
  PeerLinks& links;
  Logger log;
  std::unique_ptr<Consensus> consensus = nullptr;  // replaced once, when the cluster is founded
  // On the leader: the volume of a voter is above its disk limit, so nothing is kept for a learner.
  bool voter_lacks_space = false;
  LearnerHold learner_hold{};  // measures this node's own volume

  NodeId self() const { return settings.self; }
  const Membership& membership() const { return consensus->membership(); }
  std::int64_t now_us() const { return thread.clock().mono_us(); }
};

}  // namespace queen::replica
