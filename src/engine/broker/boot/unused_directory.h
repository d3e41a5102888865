// Lets a node start again after it was given other fixed settings than its cluster has.
//
// The first start records the Raft groups and the layout of the logs. If those are wrong, the members refuse
// the node's messages, so it never gets a term or an entry. Nothing depends on such a directory, and clearing
// it is the same as giving the node a new one.
#pragma once

#include "broker/settings.h"
#include "broker/tenant_groups.h"

namespace queen::broker {

// Clears the directory of a cluster's node if it was created with other `groups` or another layout than that
// of `settings`, and has never taken part in a cluster. Call it before claim_groups(), which reports why any
// other directory does not fit. After a crash, the next call finishes the work. Errors: invalid (the
// directory is locked), unavailable.
Status clear_if_unused(disk::Disk& disk, const Settings& settings, const TenantGroups& groups, Logger log);

}  // namespace queen::broker
