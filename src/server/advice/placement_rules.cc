#include <fmt/format.h>
#include <fmt/ranges.h>

#include <map>

#include "advice/health_warnings.h"
#include "advice/rules.h"
#include "placement/balancer.h"
#include "placement/move_watch.h"

namespace queen::advice {
namespace {

using placement::ReplicaState;

constexpr const char* kShowPlacement = "queenctl cluster placement";

void advise_on_dead_node(const placement::View& view, NodeId id, AdviceList& out) {
  std::uint64_t held = 0;
  for (const placement::GroupEntry& group : view.map.groups)
    if (const placement::Replica* replica = group.on(id); replica != nullptr && replica->wanted()) ++held;
  if (held == 0) return;
  out.add({Rule::replicas_unreachable, Severity::failure, Subject{.node = id.value},
           fmt::format("Node {} does not respond, and holds {}", id.value, counted(held, "replica")),
           "Nothing is replaced automatically. Start the node, or drain it if it is gone for good.",
           fmt::format("queenctl cluster drain {}", id.value)});
}

void advise_on_replica(const placement::View& view, std::size_t group, const placement::Replica& replica,
                       AdviceList& out) {
  const placement::ReplicaReport* report = view.replica(group, replica.node);
  std::optional<std::string> error;
  if (report != nullptr && !report->problem.empty()) error = report->problem;
  const auto add = [&](Rule rule, Severity severity, std::string_view problem, std::string remedy) {
    out.add({rule, severity, Subject{.node = replica.node.value},
             fmt::format("The replica of Raft group {} on node {} {}", group, replica.node.value, problem),
             std::move(remedy), fmt::format("queenctl cluster members --group {}", group), error});
  };

  // A group without a leader has advice of its own, and its new replica is not to blame.
  const bool has_leader = view.leader(group) != NodeId{};
  const bool is_troubled = view.report(replica.node) == nullptr || error;
  if (replica.state == ReplicaState::joining) {
    const std::string stall = has_leader ? placement::stall_of_move(view, group, replica.node) : "";
    if (!error && !stall.empty()) error = stall;
    if (is_troubled || error)
      add(Rule::move_stalled, Severity::warning, "cannot join",
          "The group starts no other move meanwhile. Repair the node or its network, or drain it.");
  } else if (replica.state == ReplicaState::removed && is_troubled) {
    add(Rule::move_stalled, Severity::warning, "is not deleted yet",
        "Erasures wait for that. Start or repair the node. If it is gone for good, run queenctl cluster "
        "remove.");
  } else if (replica.state == ReplicaState::active && error) {
    add(Rule::replica_problem, Severity::failure, "has a problem",
        has_leader
            ? "Read the node's log for the cause. Draining the node replaces its replicas."
            : "Read the node's log for the cause. Keep its files: the group may need them to recover.");
  } else if (replica.state == ReplicaState::active && report != nullptr && !report->ready && has_leader) {
    add(Rule::replica_problem, Severity::warning, "is not ready",
        "It may be starting or catching up. If this lasts, read the node's log.");
  }
}

void advise_on_orphan(std::size_t group, NodeId node, AdviceList& out) {
  out.add({.rule = Rule::orphaned_replica,
           .severity = Severity::warning,
           .subject = {.node = node.value},
           .title = fmt::format("Node {} has a copy of Raft group {} that is set aside", node.value, group),
           .remedy = std::string(remedy_for_warning("copy_set_aside")),
           .command = "queenctl cluster discard"});
}

// `blocked` is the balancer's text for the group.
void advise_on_group(const placement::View& view, std::size_t group, const std::string& blocked,
                     AdviceList& out) {
  const auto has_two_histories = [group](const placement::NodeReport& node) {
    return node.of(group) != nullptr && node.of(group)->two_histories;
  };
  if (std::ranges::any_of(view.reports, has_two_histories)) return out.add(two_histories_advice(group));

  const placement::GroupEntry& entry = view.map.groups[group];
  for (const placement::Replica& replica : entry.replicas) {
    if (replica.state == ReplicaState::orphaned)
      advise_on_orphan(group, replica.node, out);
    else
      advise_on_replica(view, group, replica, out);
  }

  const bool moves =
      std::ranges::count(entry.replicas, ReplicaState::joining, &placement::Replica::state) > 0;
  if (view.leader(group) == NodeId{} && (entry.founded || blocked.empty()))
    out.add(
        {Rule::group_no_leader, Severity::failure, Subject(),
         fmt::format("Raft group {} has no leader", group),
         "Its tenants get 503 until a majority of its voters run. If they are lost for good, run queenctl "
         "cluster recover.",
         kShowRecovery});
  else if (!blocked.empty() && !moves)
    out.add({Rule::group_blocked, entry.founded ? Severity::warning : Severity::failure, Subject(),
             fmt::format("Raft group {} has no place for a replica", group),
             "Add or start a node, or make room on one.", kShowPlacement, blocked});
}

// Reports the zones whose loss would cost a Raft group its majority. Sharing a zone is not reported by
// itself: five voters in three zones must share, and still survive the loss of any one.
void advise_on_zones(const placement::View& view, AdviceList& out) {
  std::map<std::string, std::vector<std::size_t>> groups_by_zone;
  for (std::size_t group = 0; group < view.map.groups.size(); ++group) {
    std::vector<NodeId> voters = group == placement::kDirectoryGroup ? view.voters : std::vector<NodeId>();
    for (const placement::Replica& replica : view.map.groups[group].replicas)
      if (replica.voter && replica.wanted()) voters.push_back(replica.node);
    std::map<std::string, std::size_t> counts;
    for (const NodeId id : voters)
      if (const placement::NodeEntry* node = view.map.node(id); node != nullptr && !node->zone.empty())
        ++counts[node->zone];
    for (const auto& [zone, count] : counts)
      if (count > 1 && 2 * count >= voters.size()) groups_by_zone[zone].push_back(group);
  }
  for (const auto& [zone, groups] : groups_by_zone) {
    // A site that is one zone has nothing to keep apart.
    if (std::ranges::all_of(view.map.nodes,
                            [&](const auto& node) { return node.standby || node.zone == zone; }))
      continue;
    out.add(
        {Rule::shared_zone, Severity::warning, Subject(),
         fmt::format("The loss of zone {} would stop these Raft groups: {}", zone, fmt::join(groups, ", ")),
         "Run nodes in at least three zones; replicas then move apart, unless their group is pinned. For "
         "group 0, promote nodes of other zones.",
         kShowPlacement});
  }
}

}  // namespace

void advise_on_placement(const placement::View& view, AdviceList& out) {
  for (const placement::NodeEntry& node : view.map.nodes)
    if (!node.draining && view.report(node.id) == nullptr) advise_on_dead_node(view, node.id, out);
  const std::vector<std::string> blocked = placement::plan(view).blocked;
  for (std::size_t group = 1; group < view.map.groups.size(); ++group)
    advise_on_group(view, group, blocked[group], out);
  advise_on_zones(view, out);
}

}  // namespace queen::advice
