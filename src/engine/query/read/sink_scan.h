// The partitions of a queue as a sink sees them: with their remnants (machine/plan/remnants.cc). A partition
// that has one begins where the remnant does, and is still there after it has been deleted.
#pragma once

#include <optional>
#include <string>

#include "base/function_ref.h"
#include "store/schema/keys.h"
#include "store/store.h"

namespace queen::query {

// Returns the partition `pid` if it belongs to `queue`, or did. Of a deleted one, only the id, the offsets,
// `created_at` and `last_write_at` are set. `live` is the queue of that name, or null if there is none.
std::optional<store::Partition> partition_for_sink(const store::View& view, const store::QueueKey& queue,
                                                   const store::Queue* live, Pid pid);

// Visits the partitions from `from` on that were written at or after `since_us`, by id, until `visit` returns
// false. It releases the store's lock between batches, and misses no partition that is deleted meanwhile and
// leaves a remnant.
using VisitForSink = FunctionRef<bool(Pid pid, std::string_view name, const store::Partition& partition)>;
void each_partition_for_sink(const store::SharedStore& store, const store::QueueKey& queue, Pid from,
                             std::int64_t since_us, VisitForSink visit);

}  // namespace queen::query
