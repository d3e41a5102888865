// Removes the records of erased partitions from a queue's table. Used on the sink's executor.
//
// An erasure is a partition name and a log time, `before`. It may be reported as done only when no object in
// the bucket has a record of that partition from before that time. Ordinary windows cannot leave such records
// out, because a redo must write the same bytes as the first attempt. So they are mirrored like any other,
// and removed afterwards by maintenance:
//
//   pending     the erasure is not yet recorded in the bucket (erasure/erasure_log.h)
//   rewriting   once the lake is complete through `before`, a scan replaces each file that has such records
//   deleting    no live file has one, but the replaced files are still in the bucket
//   erased      the sweep has passed the last window of the scan
//
// The scan must wait for the lake to be complete. Otherwise a record that the sink had buffered before the
// erasure could be committed behind the scan, and would stay for good.
//
// A scan can take many passes and outlast its owner. Its progress is a time below which no live file has a
// record of the partition. That is stored in the inventory, so it commits together with the rewritten files,
// and a crash can only make the scan repeat work. A window of the scan also drops all earlier snapshots of
// the table, because they would keep the replaced files from being swept.
//
// If the sink knows of objects that it cannot rewrite or delete, such as those under an earlier prefix, the
// erasure ends as `incomplete` instead. See docs/internals/erasure.md.
#pragma once

#include "maintenance/draft.h"

namespace queen::sink {

// Tells the broker which erasures have had their records removed from the table, and which have also had the
// replaced files deleted from the bucket. The caller has deleted the files that the commits up to number
// `swept_k` took out of the table. Call it in every round of table maintenance, before any job.
Task<void> report_erasures(Draft& draft, std::uint64_t swept_k);

// Rewrites the table's files that have erased records, for some minutes at most. A file that cannot be read
// is an error, but holds up only the erasures that it may concern, and the changes in `draft` can still be
// committed.
Task<JobResult<void>> erase_records(Draft& draft);

// Returns whether an erasure of a partition is ready to be applied to the table's files, or is being applied.
bool has_due_erasures(const QueueContext& context, std::int64_t complete_through);

// For a queue that has committed nothing to the lake, reports the erasures with a time up to
// `complete_through` (µs) as done.
Task<void> erase_from_empty_lake(QueueContext& context, std::int64_t complete_through);

}  // namespace queen::sink
