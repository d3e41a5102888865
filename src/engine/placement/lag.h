// What a node lacks of the groups that it should hold, and so what would be lost if only that node remained.
#pragma once

#include <optional>

#include "placement/map.h"
#include "replica/cluster.h"

namespace queen::placement {

// The worst over the groups that were added.
struct NodeLag {
  std::int64_t lag_us = 0;
  std::size_t worst_group = 0;
  std::vector<std::uint64_t> without_copy{};  // the groups of which the node has no data
  bool unknown = false;                       // no replica of some group has heard from a leader

  // `members` is what a replica of `group` knows of them.
  void add(std::size_t group, NodeId node, const std::vector<MemberReport>& members);
  // Returns nullopt if no time describes what the node lacks.
  std::optional<double> seconds() const;
};

// Returns what a replica knows of the members of its group.
std::vector<MemberReport> report_members(const replica::ClusterStatus& status);

// Adds each group from 1 on that the map wants on `node`. A standby also lacks every group that no standby
// has been given yet, or a second site without room would seem complete.
void add_placed_groups(const View& view, NodeId node, NodeLag& lag);

}  // namespace queen::placement
