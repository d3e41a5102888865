// Compares the map with the memberships and the nodes' reports, and computes the next change to either. These
// are pure functions; agent.h describes who calls them and how a move proceeds.
//
// The map can only wish for a replica: Raft decides who is a member, and only a node knows which files it
// has. So information flows both ways, and each direction has one function:
//
//   reports ─────── with_reports() ─────▶ map           on the leader of the directory group
//   membership ──── with_membership() ──▶ map           on the leader of each group
//   map ─────────── wanted_changes() ───▶ membership    likewise
//
// The rule is that a state in the map advances only after the fact. A replica becomes `active` once it is a
// member, becomes `removed` once it no longer is, and leaves the map once its node has reported, on the same
// revision of the map, that it has no files. An older report would not do: the node might have created the
// replica since, and an erasure would then not wait for those files.
//
// To move a voter from node 1 to node 4, wanted_changes() returns add_learner(4) once node 4 has created its
// replica. It returns set_voters(2, 3, 4) once node 4 has loaded its snapshot and node 1 has stopped serving.
// The group therefore never counts on an empty voter, and no request is cut off.
//
// After a recovery, the leader has another cluster id than the map. Once the map's history is given up,
// with_membership() records the leader's members, and the other replicas become `removed`. That deletes no
// copy of the former history, which its node sets aside instead (local_replica.h). The map then lists that
// node as `orphaned`, so that erasures wait for the copy.
#pragma once

#include "placement/map.h"
#include "replica/cluster.h"
#include "replica/histories/histories.h"

namespace queen::placement {

// Returns the map, updated with the members of the directory group and with their reports: their zones, and
// which nodes still have files of a group that they are no member of.
Map with_reports(const View& view, const replica::Membership& directory);

// Returns `entry`, updated with the `status` of the group's leader. It records the moves that have ended, or
// the members of a group that has just been founded or recovered. `histories` are those that the leader
// knows, and `nodes` the members of the directory group.
GroupEntry with_membership(GroupEntry entry, const replica::ClusterStatus& status,
                           const replica::Histories& histories, const std::vector<NodeId>& nodes = {});

// Returns the membership changes that the leader of `group` can make now, the most urgent first.
std::vector<replica::MemberChange> wanted_changes(const View& view, std::size_t group,
                                                  const replica::ClusterStatus& status);

}  // namespace queen::placement
