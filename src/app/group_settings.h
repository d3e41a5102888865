// Reads the settings that concern Raft groups, and derives the settings of each group.
#pragma once

#include <vector>

#include "app/cluster_settings.h"
#include "broker/settings.h"
#include "broker/tenant_groups.h"

namespace queen::app {

struct GroupSettings {
  broker::TenantGroups tenants;
  std::vector<std::vector<replica::EntryToSkip>> apply_skip;  // by group
};

// Fails with Errc::invalid, naming the variable and its value.
Result<GroupSettings> read_group_settings(const config::Values& values, const ClusterSettings& cluster);

// Each converts the settings of the node into those of one group.
broker::Settings broker_of_group(broker::Settings node, const GroupSettings& groups, std::size_t group);
peer::TcpSettings transport_of_group(peer::TcpSettings node, const GroupSettings& groups, std::size_t group);

}  // namespace queen::app
