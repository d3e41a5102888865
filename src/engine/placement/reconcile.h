// Brings the map and what is true closer to each other. These are pure functions.
#pragma once

#include "placement/map.h"
#include "replica/cluster.h"

namespace queen::placement {

// Returns the map with the members of the directory group and with what they report: their zones, and which
// replicas outside any group have files.
Map with_reports(const View& view, const replica::Membership& directory);

// Returns the entry of a group with what its leader, which has `status`, knows: the moves that have ended, or
// the members of a group that was founded or recovered.
GroupEntry with_membership(GroupEntry entry, const replica::ClusterStatus& status);

// Returns the membership changes that the leader of `group` can make now, the most urgent first.
std::vector<replica::MemberChange> wanted_changes(const View& view, std::size_t group,
                                                  const replica::ClusterStatus& status);

}  // namespace queen::placement
