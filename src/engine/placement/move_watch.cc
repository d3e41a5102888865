#include "placement/move_watch.h"

#include <fmt/format.h>

namespace queen::placement {
namespace {

// Returns null unless the group has a live leader that has `node` as a member.
const MemberReport* as_leader_sees(const View& view, std::size_t group, NodeId node) {
  const ReplicaReport* leading = view.replica(group, view.leader(group));
  return leading != nullptr ? leading->member(node) : nullptr;
}

std::string peer_address(const View& view, NodeId id) {
  const NodeEntry* node = view.map.node(id);
  return node != nullptr ? node->raft_address : "";
}

// Names the first step of the move that has not happened; agent.h lists the steps.
std::string missing_step(const View& view, std::size_t group, NodeId node) {
  const ReplicaReport* replica = view.replica(group, node);
  if (replica == nullptr)
    return fmt::format("node {} has not created its new replica; see its /health and its log", node.value);

  const NodeId leader = view.leader(group);
  const MemberReport* member = as_leader_sees(view, group, node);
  if (member == nullptr || !member->live)
    return fmt::format(
        "its leader, node {}, gets no response from the new replica on node {}; check that each reaches the "
        "other's peer port, {} and {}",
        leader.value, node.value, peer_address(view, leader), peer_address(view, node));

  if (!replica->problem.empty())
    return fmt::format("its new replica on node {} reports: {}", node.value, replica->problem);
  if (member->no_copy)
    return fmt::format("node {} receives no snapshot from the leader, node {}; read the logs of both",
                       node.value, leader.value);
  return fmt::format(
      "its new replica on node {} is {} entries behind and gets no closer, or the other voters are not "
      "ready; "
      "see queenctl cluster members --group {}",
      node.value, member->lag_entries, group);
}

}  // namespace

void MoveWatch::update(View& view, std::int64_t now_us) {
  const auto before = std::exchange(moves_, {});
  for (std::size_t group = 1; group < view.map.groups.size(); ++group) {
    if (!view.map.groups[group].founded) continue;
    for (const Replica& listed : view.map.groups[group].replicas) {
      if (listed.state != ReplicaState::joining) continue;
      const std::pair key(group, listed.node);
      Move& move = moves_[key] = before.contains(key) ? before.at(key) : Move{.progress_us = now_us};

      // A download that receives no data reports a problem. Entries that arrive are not progress unless the
      // lag shrinks, because a replica that falls ever further behind never becomes a voter.
      const ReplicaReport* replica = view.replica(group, listed.node);
      if (replica != nullptr && replica->loading_snapshot && replica->problem.empty())
        move = {.progress_us = now_us};
      const MemberReport* member = as_leader_sees(view, group, listed.node);
      if (member != nullptr && member->lag_entries < move.lag_entries_min)
        move = {.progress_us = now_us, .lag_entries_min = member->lag_entries};

      if (now_us - move.progress_us >= patience_us_) view.stalled.push_back(key);
    }
  }
}

std::string failure_of_move(const View& view, std::size_t group, NodeId node) {
  if (view.report(node) == nullptr)
    return fmt::format("node {}, which is to get a replica, does not respond; start it or drain it",
                       node.value);
  if (const ReplicaReport* replica = view.replica(group, node); replica != nullptr && replica->failed)
    return fmt::format("its new replica on node {} has failed; repair that node or drain it", node.value);
  return view.map.groups[group].founded && view.leader(group) == NodeId{} ? kLeaderless : "";
}

std::string stall_of_move(const View& view, std::size_t group, NodeId node) {
  if (std::string failure = failure_of_move(view, group, node); !failure.empty()) return failure;
  return std::ranges::count(view.stalled, std::pair(group, node)) > 0 ? missing_step(view, group, node) : "";
}

}  // namespace queen::placement
