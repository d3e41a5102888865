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

// The objects that the components of a Raft replica share. The replicator owns everything referenced here.
// The components run on the Raft thread unless they say otherwise.
struct RaftContext {
  const RaftSettings& settings;
  Executor& thread;
  Random& random;
  PeerLinks& links;
  Logger log;
  std::unique_ptr<Consensus> consensus = nullptr;  // replaced once, when the cluster is founded
  // On the leader, true while a voter's disk usage is above its limit. Fewer log entries are then kept for
  // learners that lag; see PeerTracker::purge_floor().
  bool voter_lacks_space = false;
  bool lacks_space = false;  // true while this node's disk usage is above its limit
  // Decides when old log entries that only lagging Raft learners still need are dropped, so that they do not
  // fill this node's disk.
  LearnerHold learner_hold{};

  NodeId self() const { return settings.self; }
  const Membership& membership() const { return consensus->membership(); }
  std::int64_t now_us() const { return thread.clock().mono_us(); }
};

}  // namespace queen::replica
