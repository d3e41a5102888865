// Carries out membership changes on the leader, one at a time. By itself, it readmits members that have
// lost their data directory and raises the cluster's data version.
#pragma once

#include <deque>
#include <functional>
#include <optional>

#include "replica/raft/context.h"
#include "replica/raft/leadership.h"
#include "replica/raft/members/change_plan.h"
#include "replica/raft/peers/peer_tracker.h"

namespace queen::replica {

class ChangeRunner {
 public:
  using Respond = std::function<void(NodeId to, const ChangeResponse&)>;
  // The references outlive it.
  ChangeRunner(RaftContext& context, const PeerTracker& peers, Leadership& leadership, Respond respond)
      : context_(context), peers_(peers), leadership_(leadership), respond_(std::move(respond)) {}

  // A request is dropped if this node does not lead or stops leading; its sender repeats it.
  void on_request(NodeId from, const ChangeRequest& request);
  void on_info(NodeId from, const NodeInfo& info, std::uint32_t data_version_max);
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

}  // namespace queen::replica
