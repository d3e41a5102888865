#include "placement/lag.h"

#include "base/time_units.h"

namespace queen::placement {
namespace {

// A leader sends its view with every heartbeat, so an older one means that this replica hears no leader.
constexpr std::int64_t kFreshViewUs = 5 * kSecondUs;

// Returns the members as the group's leader reports them, or else as any live replica does.
std::vector<MemberReport> best_known_members(const View& view, std::size_t group) {
  if (const ReplicaReport* leading = view.replica(group, view.leader(group))) return leading->members;
  for (const NodeReport& node : view.reports)
    if (const ReplicaReport* replica = node.of(group); replica != nullptr && !replica->members.empty())
      return replica->members;
  return {};
}

}  // namespace

void NodeLag::add(std::size_t group, NodeId node, const std::vector<MemberReport>& members) {
  const MemberReport* member = find_by(members, &MemberReport::node, node);
  if (members.empty()) {
    unknown = true;
  } else if (member == nullptr || member->no_copy) {
    without_copy.push_back(group);
  } else if (member->lag_us > lag_us) {
    lag_us = member->lag_us;
    worst_group = group;
  }
}

std::optional<double> NodeLag::seconds() const {
  if (unknown || !without_copy.empty()) return std::nullopt;
  return static_cast<double>(lag_us) / kSecondUs;
}

std::vector<MemberReport> report_members(const replica::ClusterStatus& status) {
  // A replica that is cut off cannot know what has been committed since, and must not claim to be up to date.
  const std::int64_t blind_us = status.view_age_us > kFreshViewUs ? status.view_age_us : 0;

  std::vector<MemberReport> members;
  members.reserve(status.progress.size());
  for (const replica::MemberProgress& member : status.progress)
    members.push_back({.node = member.id,
                       .live = member.live,
                       .no_copy = member.no_copy,
                       .lag_entries = replica::entries_behind(status, member),
                       .lag_us = std::max(member.lag_us, blind_us)});
  return members;
}

void add_placed_groups(const View& view, NodeId node, NodeLag& lag) {
  const NodeEntry* entry = view.map.node(node);
  const bool is_standby = entry != nullptr && entry->standby && !entry->draining;
  const auto is_on_standby = [](const Replica& replica) { return !replica.voter && replica.wanted(); };

  for (std::size_t group = 1; group < view.map.groups.size(); ++group) {
    const GroupEntry& placed = view.map.groups[group];
    if (const Replica* own = placed.on(node); own != nullptr && own->wanted())
      lag.add(group, node, best_known_members(view, group));
    else if (is_standby && std::ranges::none_of(placed.replicas, is_on_standby))
      lag.without_copy.push_back(group);
  }
}

}  // namespace queen::placement
