// The replicator of a single node: an entry is committed once this node has synced it. The term is always 0.
#pragma once

#include "replica/log_writer.h"
#include "replica/replicator.h"

namespace queen::replica {

Factory local_replicator(GroupLimits limits = {});

}  // namespace queen::replica
