// How a lease expires.
//
// A pop leases a batch by writing `worker` (the lease id) and `lease_expires` to the group's cursor row.
// Expiry is lazy: no timer or log entry ends the lease. It stays in the row, and lease_live() returns false
// once log time reaches `lease_expires`. The code that acts on this, relative to src/:
//
//   store/typed/lookups.cc                 makes the partition ready at the expiry.
//   broker/consume/pop_flow.cc             retries parked pops at that time.
//   machine/plan/consume/pop_claim.cc      replaces the expired lease, redelivers the unacked messages and
//                                          counts the expiry towards the queue's maxDeliveries.
//   machine/commands/ack.cc                rejects acks that carry the expired lease's id.
//   machine/commands/leases.cc             extends only leases that have not expired.
//   machine/commands/streams.cc            rejects a streams cycle whose lease has expired.
//
// Ephemeral queues have their own, timer-driven leases: see expire_overdue() in ephemeral/detail/state.cc.
#pragma once

#include <cstdint>

#include "store/schema/rows.h"

namespace queen::machine::detail {

// Returns whether the cursor has an unexpired lease. `now_us` must be the entry's timestamp, not the wall
// clock, so that planning, apply and replay agree.
inline bool lease_live(const store::CursorRow& cursor, std::int64_t now_us) {
  return cursor.worker && cursor.lease_expires && *cursor.lease_expires > now_us;
}

}  // namespace queen::machine::detail
