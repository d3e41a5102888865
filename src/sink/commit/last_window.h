// Notices a bucket that is behind the data directory, such as an older copy of the lake. Its sign is that the
// manifest of the commit pointer is missing. Mirroring on would hide the gap, and let retention go on.
#pragma once

#include "sink/format/documents.h"
#include "sink/runtime/sink_context.h"

namespace queen::sink {

// Returns whether the manifest of `pointer` is missing although no maintenance has deleted it. Retries
// transient errors. False if it is under an earlier prefix that the sink may no longer read.
Task<tl::expected<bool, RunStop>> lacks_last_window(QueueContext& context, Lease& lease,
                                                    const Committed& pointer);

// Records that the queue may go on in this bucket without that manifest, and deletes the operator's request
// at continue_key(), in one fenced write.
Task<std::optional<RunStop>> accept_missing_window(QueueContext& context, Lease& lease,
                                                   const Committed& pointer);

// Fails the queue if it lacks its last window, unless that was accepted. A change to a bucket that has no
// window of the queue is taken as deliberate, and accepted here.
Task<std::optional<RunStop>> check_bucket_not_behind(QueueContext& context, Lease& lease,
                                                     const Committed& pointer);

// Maintenance may have deleted window `k` under `path`. Returns the key that shows it, or an empty one. Call
// it after looking for the window, because the marker is written before anything is deleted.
Task<tl::expected<std::string, RunStop>> find_later_marker(QueueContext& context, Lease& lease,
                                                           const LakePath& path, std::uint64_t k);

}  // namespace queen::sink
