// Continues a lake that is ahead of the data directory, which was restored from a backup or set aside for one
// (docs/operations/backup.md).
//
// Moving the commit pointer to the lake's end declares all older records of the log mirrored: the sink never
// reads them, and retention stops waiting for them. That is true of a plain backup, but not of a log that got
// records of its own. So the log is first compared with the windows that are taken over (log_comparison.h).
//
// - A record that the log has and the lake lacks cannot be mirrored any more, because the window of its time
//   is written. The continuation is refused, unless the operator accepts the loss.
// - The rows after the last record that both have are from another log. They become an AbandonedSpan.
// - Records that have left the log since that last one were never mirrored. Committed::unreported_from makes
//   the next run look for them, and for the accepted ones, until a manifest has named them all as lost.
#pragma once

#include "sink/commit/restore.h"

namespace queen::sink {

// Carries out the operator's request at continue_key(): replaces the pointer and the intent of `stored` by
// what the bucket shows, and deletes the request, in one fenced write. Writes nothing to the bucket.
Task<std::optional<RunStop>> continue_lake(QueueContext& context, Lease& lease, const Restored& stored,
                                           ContinueRequest request);

// Waits for `us`, an interrupt or such a request.
Task<void> wait_for_continuation(QueueContext& context, std::int64_t us);

}  // namespace queen::sink
