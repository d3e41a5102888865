#include <fmt/format.h>
#include <fmt/ranges.h>

#include <map>

#include "advice/rules.h"
#include "placement/balancer.h"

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
  const placement::NodeReport* node = view.report(replica.node);
  const placement::ReplicaReport* report = node != nullptr ? node->of(group) : nullptr;
  std::optional<std::string> error;
  if (report != nullptr && !report->problem.empty()) error = report->problem;
  const auto add = [&](Rule rule, Severity severity, std::string_view problem, std::string remedy) {
    out.add({rule, severity, Subject{.node = replica.node.value},
             fmt::format("The replica of Raft group {} on node {} {}", group, replica.node.value, problem),
             std::move(remedy), fmt::format("queenctl cluster members --group {}", group), error});
  };
  if (replica.state == ReplicaState::orphaned)
    add(Rule::orphaned_replica, Severity::warning, "is orphaned",
        fmt::format("It may have writes that a recovery gave up. Copy groups/g{} of its data directory if "
                    "you need them, and delete it. Erasures wait for that.",
                    group));
  else if (replica.state == ReplicaState::joining && (node == nullptr || error))
    add(Rule::move_stalled, Severity::warning, "cannot join",
        "The group starts no other move meanwhile. Start or repair the node, or drain it.");
  else if (replica.state == ReplicaState::removed && (node == nullptr || error))
    add(Rule::move_stalled, Severity::warning, "is not deleted yet",
        "Erasures wait for that. Start or repair the node, or destroy its disk and remove it from the "
        "cluster.");
  else if (replica.state == ReplicaState::active && error)
    add(Rule::replica_problem, Severity::failure, "has a problem",
        "Read the node's log for the cause. Draining the node replaces its replicas.");
  else if (replica.state == ReplicaState::active && report != nullptr && !report->ready &&
           view.leader(group) != NodeId{})
    add(Rule::replica_problem, Severity::warning, "is not ready",
        "It may be starting or catching up. If this lasts, read the node's log.");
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
         "Run nodes in at least three zones; replicas then move apart. For group 0, promote nodes of other "
         "zones.",
         kShowPlacement});
  }
}

}  // namespace

void advise_on_placement(const placement::View& view, AdviceList& out) {
  for (const placement::NodeEntry& node : view.map.nodes)
    if (!node.draining && view.report(node.id) == nullptr) advise_on_dead_node(view, node.id, out);
  const std::vector<std::string> blocked = placement::plan(view).blocked;
  for (std::size_t group = 1; group < view.map.groups.size(); ++group) {
    const placement::GroupEntry& entry = view.map.groups[group];
    for (const placement::Replica& replica : entry.replicas) advise_on_replica(view, group, replica, out);
    const bool moves =
        std::ranges::count(entry.replicas, ReplicaState::joining, &placement::Replica::state) > 0;
    if (view.leader(group) == NodeId{} && (entry.founded || blocked[group].empty()))
      out.add({Rule::group_no_leader, Severity::failure, Subject(),
               fmt::format("Raft group {} has no leader", group),
               "Its tenants get 503 until a majority of its voters run. If they are lost, recover the group "
               "by force.",
               kShowPlacement});
    else if (!blocked[group].empty() && !moves)
      out.add({Rule::group_blocked, entry.founded ? Severity::warning : Severity::failure, Subject(),
               fmt::format("Raft group {} has no place for a replica", group),
               "Add or start a node, or make room on one.", kShowPlacement, blocked[group]});
  }
  advise_on_zones(view, out);
}

}  // namespace queen::advice
