#include "placement/reconcile.h"

#include <optional>

namespace queen::placement {
namespace {

bool has_loaded_snapshot(const replica::ClusterStatus& status, NodeId id) {
  const auto* progress = find_by(status.progress, &replica::MemberProgress::id, id);
  return progress != nullptr && progress->matched.value > 0;
}

// Returns null unless node `id` is live and reports that it has files of `group`.
const ReplicaReport* reported_replica(const View& view, std::size_t group, NodeId id) {
  const NodeReport* report = view.report(id);
  return report != nullptr ? report->of(group) : nullptr;
}

bool is_serving_group(const View& view, std::size_t group, NodeId id) {
  const ReplicaReport* report = reported_replica(view, group, id);
  return report != nullptr && report->serving;
}

bool is_wanted_on(const GroupEntry& entry, NodeId id) {
  const Replica* listed = entry.on(id);
  return listed != nullptr && listed->wanted();
}

// Returns an add_learner for each wanted replica that its node has created and that is not a member yet. The
// future voters come first.
std::vector<replica::MemberChange> learner_additions(const View& view, std::size_t group,
                                                     const replica::Membership& membership) {
  std::vector<replica::MemberChange> additions;
  for (const Replica& listed : view.map.groups[group].replicas) {
    if (!listed.wanted() || membership.find(listed.node) != nullptr) continue;
    const NodeEntry* node = view.map.node(listed.node);
    if (node == nullptr || reported_replica(view, group, listed.node) == nullptr) continue;

    replica::MemberChange addition{.kind = replica::MemberChange::Kind::add_learner,
                                   .ids = {node->id},
                                   .raft_address = node->raft_address,
                                   .http_address = node->http_address};
    additions.insert(listed.voter ? additions.begin() : additions.end(), std::move(addition));
  }
  return additions;
}

// Returns the learners that the map no longer wants and that can be removed now. A learner stays while its
// node serves it, because a replica outside the group could not finish its requests. A standby also stays
// until its successor has loaded the snapshot, so that the second site always has a copy.
std::vector<NodeId> removable_learners(const View& view, std::size_t group,
                                       const replica::Membership& membership) {
  const GroupEntry& entry = view.map.groups[group];
  const bool standby_joins = std::ranges::any_of(entry.replicas, [&](const Replica& listed) {
    return !listed.voter && listed.state == ReplicaState::joining && !membership.is_voter(listed.node);
  });

  std::vector<NodeId> removable;
  for (const replica::Member& member : membership.members) {
    if (member.voter || is_wanted_on(entry, member.id)) continue;
    const Replica* listed = entry.on(member.id);
    const bool awaits_successor = listed != nullptr && !listed->voter && standby_joins;
    if (!awaits_successor && !is_serving_group(view, group, member.id)) removable.push_back(member.id);
  }
  return removable;
}

// Returns the voters that the map wants, if the group has other voters and can change them now: every new
// voter has loaded its snapshot, and no voter that is to be removed still serves requests.
std::optional<std::vector<NodeId>> voters_to_set(const View& view, std::size_t group,
                                                 const replica::ClusterStatus& status) {
  const GroupEntry& entry = view.map.groups[group];
  std::vector<NodeId> voters;
  bool differ = false;

  for (const Replica& listed : entry.replicas) {
    if (!listed.wanted() || !listed.voter) continue;
    voters.push_back(listed.node);
    if (status.membership.is_voter(listed.node)) continue;
    if (!has_loaded_snapshot(status, listed.node)) return std::nullopt;
    differ = true;
  }

  for (const replica::Member& member : status.membership.members) {
    if (!member.voter || is_wanted_on(entry, member.id)) continue;
    if (is_serving_group(view, group, member.id)) return std::nullopt;
    differ = true;
  }

  if (!differ) return std::nullopt;
  return voters;
}

// Records what the nodes outside the group still have of it. Only a report on the current revision of the map
// counts: a node that follows an older map may still create a replica.
void track_files(const View& view, std::size_t group, GroupEntry& entry) {
  std::erase_if(entry.replicas, [&](const Replica& replica) {
    return !replica.may_be_member() && std::ranges::count(view.members, replica.node) == 0;
  });

  for (const NodeReport& report : view.reports) {
    if (report.revision != view.map.revision) continue;
    Replica* listed = find_by(entry.replicas, &Replica::node, report.id);
    const bool has_files = report.of(group) != nullptr;
    const bool has_aside = std::ranges::count(report.aside_groups, group) > 0;

    if (listed == nullptr) {
      // Files that the map does not know take the usual way out, on which the leader confirms the removal.
      if (entry.cluster_id != 0 && (has_files || has_aside))
        entry.replicas.push_back({.node = report.id,
                                  .voter = !report.standby,
                                  .state = has_files ? ReplicaState::leaving : ReplicaState::orphaned});
    } else if (!listed->may_be_member() && !has_files) {
      listed->state = ReplicaState::orphaned;
      if (!has_aside) std::erase(entry.replicas, Replica(*listed));
    }
  }
}

// Returns true if the leader's history may take the place of the one that the map names. Only a confirmed
// plan displaces a history, so a copy that was left out cannot take its group back.
bool may_claim(const GroupEntry& entry, const replica::ClusterStatus& status,
               const replica::Histories& histories) {
  const bool is_live = histories.is_live(replica::HistoryId{status.membership.cluster_id});
  if (entry.cluster_id != 0) return is_live && histories.is_given_up(replica::HistoryId{entry.cluster_id});

  // The group has just been founded, or the map has forgotten its replicas.
  const Replica* own = entry.on(status.self);
  return is_live || (own != nullptr ? own->may_be_member() : entry.replicas.empty());
}

// Records the cluster id and the members of a group that was founded or recovered.
GroupEntry adopted(GroupEntry entry, const replica::ClusterStatus& status, const std::vector<NodeId>& nodes) {
  // If the map has forgotten the group's replicas, any node may have files of it. Erasures must wait for each
  // until it has reported that it has none, or has been removed from the cluster.
  const bool forgotten = entry.founded && entry.cluster_id == 0;
  for (const NodeId node : nodes)
    if (forgotten && entry.on(node) == nullptr)
      entry.replicas.push_back({.node = node, .state = ReplicaState::removed});

  entry.founded = true;
  entry.cluster_id = status.membership.cluster_id;
  std::erase_if(entry.replicas,
                [&](const Replica& one) { return status.membership.find(one.node) != nullptr; });
  for (Replica& replica : entry.replicas)
    if (replica.may_be_member()) replica.state = ReplicaState::removed;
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

  // A node stays in the map while a group lists a replica on it, even if a recovery has left the node
  // out of the directory group.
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

GroupEntry with_membership(GroupEntry entry, const replica::ClusterStatus& status,
                           const replica::Histories& histories, const std::vector<NodeId>& nodes) {
  if (entry.cluster_id != status.membership.cluster_id)
    return may_claim(entry, status, histories) ? adopted(entry, status, nodes) : entry;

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
  if (view.map.groups[group].cluster_id != status.membership.cluster_id) return {};

  std::vector<replica::MemberChange> changes = learner_additions(view, group, status.membership);
  for (const NodeId id : removable_learners(view, group, status.membership))
    changes.push_back({.kind = Kind::remove, .ids = {id}, .raft_address = "", .http_address = ""});

  // One change promotes and removes, so that the group has an even number of voters only for a moment.
  if (auto voters = voters_to_set(view, group, status)) {
    replica::MemberChange change{
        .kind = Kind::set_voters, .ids = *std::move(voters), .raft_address = "", .http_address = ""};
    changes.insert(changes.begin(), std::move(change));
  }
  return changes;
}

}  // namespace queen::placement
