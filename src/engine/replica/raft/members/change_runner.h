// Carries out membership changes on the leader, one at a time. By itself, it readmits members that have
// lost their data directory and raises the cluster's data version.
#pragma once

#include <deque>
#include <functional>
#include <list>
#include <optional>
#include <variant>
#include <vector>

#include "replica/cluster.h"
#include "replica/raft/context.h"
#include "replica/raft/leadership.h"
#include "replica/raft/peers/peer_tracker.h"

namespace queen::replica {

// next_step() breaks a membership change into steps of one member each (Ongaro, "Consensus: Bridging Theory
// and Practice", section 4.1), and refuses changes that would leave the cluster unable to commit.

// What the leader knows when it plans a step.
struct ChangeFacts {
  NodeId self;
  Membership membership;
  std::vector<MemberProgress> progress;  // in the order of membership.members
  EntryIndex commit;
  std::uint64_t promote_lag_max = 0;
  // The response to the leader's probe of the node that add_learner names.
  struct Candidate {
    std::uint64_t directory_id = 0;
    std::uint32_t data_version_max = 0;
  };
  std::optional<Candidate> candidate;
  NodeId origin = {};  // the node that requests the change, and repeats the request to each new leader
};

struct ProbeCandidate {};      // the leader must first probe the new node, to get ChangeFacts::candidate
struct TransferLeadership {};  // the next step removes the leader, so another one must carry it out
// A result ends the change. A membership is the next one to commit; its index is still the old one.
using ChangeStep = std::variant<MemberChangeResult, Membership, ProbeCandidate, TransferLeadership>;

// Accepts any `change`, and checks all of it before it returns the first step.
ChangeStep next_step(const MemberChange& change, const ChangeFacts& facts);

class ChangeRunner {
 public:
  using Respond = std::function<void(NodeId to, const ChangeResponse&)>;
  // The references outlive it.
  ChangeRunner(RaftContext& context, const PeerTracker& peers, Leadership& leadership, Respond respond)
      : context_(context), peers_(peers), leadership_(leadership), respond_(std::move(respond)) {}

  // A request is dropped if this node does not lead or stops leading; its sender repeats it.
  void on_request(NodeId from, const ChangeRequest& request);
  void on_info(NodeId from, const ReplicaInfo& info, std::uint32_t data_version_max);
  // Call it every tick.
  void tick();

 private:
  struct Running {
    NodeId from;
    ChangeRequest request;
    std::int64_t started_us = 0, next_probe_us = 0;
    std::optional<ChangeFacts::Candidate> candidate;
  };
  bool ready() const;
  void advance();
  void probe_candidate();
  void propose(Membership next);
  void finish(MemberChangeResult result);
  void readmit(const Member& wiped);
  void raise_data_version();

  RaftContext& context_;
  const PeerTracker& peers_;
  Leadership& leadership_;
  const Respond respond_;
  std::optional<Running> running_;
  std::deque<ChangeResponse> finished_;  // the last few, so that a repeated request is not run again
  std::int64_t next_version_check_us_ = 0;
};

// The membership changes that were requested on this node. Each is sent to whichever node leads, again and
// again, until it has a response. That is safe because changes are idempotent.
class ChangeRequests {
 public:
  using Send = std::function<void(NodeId to, const ChangeRequest&)>;
  using Done = UniqueFunction<void(MemberChangeResult)>;
  ChangeRequests(const RaftContext& context, Send send) : context_(context), send_(std::move(send)) {}

  void add(MemberChange change, std::int64_t deadline_mono_us, Done done);
  void on_response(const ChangeResponse& response);
  // Call it every tick, after the status was published. `leader` is 0 if none is known. `membership` is the
  // index of the membership in the published status.
  void tick(NodeId leader, EntryIndex membership);
  // Completes every request, as its deadline would.
  void fail_all();

 private:
  struct Call {
    ChangeRequest request;
    std::int64_t deadline_us = 0;
    Done done;
    std::optional<std::int64_t> sent_us = std::nullopt;
    std::optional<ChangeResponse> response = std::nullopt;
  };
  bool complete(const Call& call, EntryIndex membership) const;
  static void finish(Call& call);

  const RaftContext& context_;
  const Send send_;
  std::list<Call> calls_;
};

}  // namespace queen::replica
