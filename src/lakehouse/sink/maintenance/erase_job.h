// The part of an erasure that a queue's owner does (docs/internals/erasure.md). On the sink's executor.
#pragma once

#include "sink/maintenance/draft.h"

namespace queen::sink {

// Reports the progress of earlier windows, and rewrites the files that have erased records, for some minutes
// at most. `swept_k` is MaintenanceState::swept_k. A file that cannot be read is an error, but holds up only
// the erasures that it may concern, and the draft stays valid.
Task<void> report_erasures(Draft& draft, std::uint64_t swept_k);  // in every pass, before any job
Task<JobResult<void>> erase_records(Draft& draft);
// Returns whether an erasure is waiting for the table, or is under way in it.
bool has_due_erasures(const Draft& draft);

// Ends the erasures up to `complete_through` (µs) of a queue that has no window.
Task<void> erase_from_empty_lake(QueueContext& context, std::int64_t complete_through);

}  // namespace queen::sink
