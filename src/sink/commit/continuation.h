// Continues a lake that is ahead of the data directory, which was restored from an older backup
// (docs/operations/backup.md). The log's records up to the lake's end are in the lake already, and those
// pushed since the restore are later than that, so it is enough to move the commit pointer there.
#pragma once

#include "sink/commit/restore.h"

namespace queen::sink {

// Carries out the operator's request at continue_key(): replaces the pointer and the intent of `stored` by
// what the bucket shows, and deletes the request, in one fenced write. Writes nothing to the bucket.
Task<std::optional<RunStop>> continue_lake(QueueContext& context, Lease& lease, const Restored& stored);

// Waits for `us`, an interrupt or such a request.
Task<void> wait_for_continuation(QueueContext& context, std::int64_t us);

}  // namespace queen::sink
