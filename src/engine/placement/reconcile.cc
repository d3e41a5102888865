#include "placement/reconcile.h"

#include "config/address.h"

namespace queen::placement {
namespace {

bool has_loaded_snapshot(const replica::ClusterStatus& status, NodeId id) {
  const auto* progress = find_by(status.progress, &replica::MemberProgress::id, id);
  return progress != nullptr && progress->matched.value > 0;
}

// Only a report on the present map counts, because its node opens no replica that this map does not want.
void track_files(const View& view, std::size_t group, GroupEntry& entry) {
  std::erase_if(entry.replicas, [&](const Replica& replica) {
    const NodeReport* report = view.report(replica.node);
    const bool deleted =
        report != nullptr && report->revision == view.map.revision && report->of(group) == nullptr;
    return !replica.may_be_member() && (deleted || std::ranges::count(view.members, replica.node) == 0);
  });
  for (const NodeReport& report : view.reports)
    if (entry.cluster_id != 0 && report.revision == view.map.revision && report.of(group) != nullptr &&
        entry.on(report.id) == nullptr)
      entry.replicas.push_back({report.id, false, ReplicaState::orphaned});
}

// The others are then no longer listed as members, so they cannot take the group back.
GroupEntry adopted(GroupEntry entry, const replica::ClusterStatus& status) {
  const Replica* own = entry.on(status.self);
  if (own != nullptr ? !own->may_be_member() : !entry.replicas.empty()) return entry;
  entry.founded = true;
  entry.cluster_id = status.membership.cluster_id;
  std::erase_if(entry.replicas,
                [&](const Replica& one) { return status.membership.find(one.node) != nullptr; });
  for (Replica& replica : entry.replicas)
    if (replica.may_be_member()) replica.state = ReplicaState::orphaned;
  for (const replica::Member& member : status.membership.members)
    entry.replicas.push_back({member.id, member.voter, ReplicaState::active});
  return entry;
}

}  // namespace

Map with_reports(const View& view, const replica::Membership& directory) {
  Map map = view.map;
  for (const replica::Member& member : directory.members) {
    auto node = std::ranges::lower_bound(map.nodes, member.id, {}, &NodeEntry::id);
    if (node == map.nodes.end() || node->id != member.id) node = map.nodes.insert(node, {member.id});
    node->raft_address = member.raft_address;
    node->http_address = member.http_address;
    if (const NodeReport* report = view.report(member.id)) {
      node->zone = report->zone;
      node->standby = report->standby;
    }
  }
  for (std::size_t group = 1; group < map.groups.size(); ++group) track_files(view, group, map.groups[group]);
  // A group may count on a node that a forced recovery has left out of the directory group.
  for (const GroupEntry& group : map.groups)
    for (const Replica& replica : group.replicas)
      if (map.node(replica.node) == nullptr)
        map.nodes.insert(std::ranges::lower_bound(map.nodes, replica.node, {}, &NodeEntry::id),
                         {.id = replica.node, .standby = !replica.voter});
  std::erase_if(map.nodes, [&](const NodeEntry& node) {
    return directory.find(node.id) == nullptr &&
           std::ranges::none_of(map.groups,
                                [&](const GroupEntry& group) { return group.on(node.id) != nullptr; });
  });
  return map;
}

GroupEntry with_membership(GroupEntry entry, const replica::ClusterStatus& status) {
  if (entry.cluster_id != status.membership.cluster_id) return adopted(std::move(entry), status);
  for (Replica& replica : entry.replicas) {
    const replica::Member* member = status.membership.find(replica.node);
    if (replica.state == ReplicaState::leaving && member == nullptr) replica.state = ReplicaState::removed;
    if (replica.state == ReplicaState::joining && member != nullptr &&
        (replica.voter ? member->voter : has_loaded_snapshot(status, replica.node)))
      replica.state = ReplicaState::active;
  }
  return entry;
}

std::vector<replica::MemberChange> wanted_changes(const View& view, std::size_t group,
                                                  const replica::ClusterStatus& status) {
  using Kind = replica::MemberChange::Kind;
  const GroupEntry& entry = view.map.groups[group];
  const replica::Membership& membership = status.membership;
  if (entry.cluster_id != membership.cluster_id) return {};
  const auto reported = [&](NodeId id) {
    const NodeReport* report = view.report(id);
    return report != nullptr ? report->of(group) : nullptr;
  };
  std::vector<replica::MemberChange> changes;
  std::vector<NodeId> voters;
  bool voters_differ = false, voters_wait = false, learners_wait = false;
  for (const Replica& replica : entry.replicas) {
    if (!replica.wanted()) continue;
    const NodeEntry* node = view.map.node(replica.node);
    if (membership.find(replica.node) == nullptr && reported(replica.node) != nullptr && node != nullptr)
      changes.insert(replica.voter ? changes.begin() : changes.end(),
                     {Kind::add_learner,
                      {node->id},
                      config::add_to_port(node->raft_address, group).value_or(""),
                      node->http_address});
    if (replica.voter) voters.push_back(replica.node);
    if (membership.is_voter(replica.node)) continue;
    voters_differ |= replica.voter;
    if (replica.voter) voters_wait |= !has_loaded_snapshot(status, replica.node);
    if (!replica.voter) learners_wait |= replica.state == ReplicaState::joining;
  }
  for (const replica::Member& member : membership.members) {
    const Replica* replica = entry.on(member.id);
    if (replica != nullptr && replica->wanted()) continue;
    // A node that is no member could not finish its requests.
    const bool serving = reported(member.id) != nullptr && reported(member.id)->serving;
    voters_differ |= member.voter;
    voters_wait |= member.voter && serving;
    const bool awaits_successor = replica != nullptr && !replica->voter && learners_wait;
    if (!member.voter && !serving && !awaits_successor)
      changes.push_back({Kind::remove, {member.id}, "", ""});
  }
  // One change promotes and removes, so that the group has an even number of voters only for a moment.
  if (voters_differ && !voters_wait)
    changes.insert(changes.begin(), {Kind::set_voters, std::move(voters), "", ""});
  return changes;
}

}  // namespace queen::placement
