// The replicator of a single node: an entry is committed once this node has synced it. The term is always 0.
//
// propose() assigns the next index and returns at once, so the planner builds each entry on top of earlier
// ones that are not durable yet. LogWriter writes and syncs them in index order, and only then are they
// delivered to be applied and acknowledged. A crash therefore loses only entries that no client was told
// about.
//
// The hard case is a full disk. A single node should stay up and refuse the writes, but the entries behind
// the failed one were planned as if it existed. If entry 8 were dropped and entry 9 written, 9 could lease or
// acknowledge messages that only 8 had pushed. The rule is that a failed write loses every later entry too,
// and that nothing is accepted until the owner has forgotten them all:
//
//   entries 7, 8 and 9 are proposed; 7 is written, and the write of 8 finds the disk full
//   on_lost(8)       8 and 9 are discarded, and propose() fails with `full`; 7 still commits
//   accept_loss()    the owner has dropped what it had planned from 8 on
//   propose()        assigns index 8 again
//
// A lack of file descriptors usually passes, so such a write is retried instead, except during shutdown. Any
// other failure of a write, and every failure of a sync, stops the node: after a failed sync it is unknown
// what the disk holds, and only recovery can find out.
#pragma once

#include "replica/log_writer.h"
#include "replica/replicator.h"

namespace queen::replica {

Factory local_replicator(GroupLimits limits = {});

}  // namespace queen::replica
