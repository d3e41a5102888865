// Notices a bucket that is behind the data directory, such as an older copy of the lake. The sign is that the
// manifest which the commit pointer names is missing. If mirroring went on, later windows would hide the gap,
// and retention would remove the records that could fill it.
//
// Every commit checks that the manifest of the window before it exists. So by induction, a lake that has the
// last window has had all earlier ones.
#pragma once

#include <span>

#include "sink/context/sink_context.h"
#include "sink/format/documents.h"
#include "sink/format/manifest.h"

namespace queen::sink {

// Returns whether the manifest of `pointer` is missing although no maintenance has deleted it. Retries
// transient errors. False if it is under an earlier prefix that the sink may no longer read.
Task<tl::expected<bool, RunStop>> lacks_last_window(QueueContext& context, Lease& lease,
                                                    const Committed& pointer);

enum class EarlierWindows : bool { in_other_bucket, given_up };
// Records that the queue may go on in this bucket without the manifest of `pointer`, and deletes the
// operator's request at continue_key(), in one fenced write. Windows that are given up are reported as an
// unknown loss, because only their manifests had the counts.
Task<std::optional<RunStop>> accept_missing_window(QueueContext& context, Lease& lease,
                                                   const Committed& pointer, EarlierWindows earlier);

// Fails the queue if it lacks its last window, unless that was accepted. A change to a bucket that has no
// window of the queue is taken as deliberate, and accepted here.
Task<std::optional<RunStop>> check_bucket_not_behind(QueueContext& context, Lease& lease,
                                                     const Committed& pointer);

// Call it after the uploads of the window that follows `pointer`. Does check_bucket_not_behind(), and also
// fails the queue if one of `first_uploads` is gone. An older copy of the bucket that was put back during the
// upload may have the last window and the later uploads, but not the first ones. The next run then writes the
// window again.
Task<std::optional<RunStop>> check_before_commit(QueueContext& context, Lease& lease,
                                                 const Committed& pointer,
                                                 std::span<const ManifestObject> first_uploads);

// Maintenance may have deleted window `k` under `path`. Returns the key that shows it, or an empty one. Call
// it after looking for the window, because the marker is written before anything is deleted.
Task<tl::expected<std::string, RunStop>> find_later_marker(QueueContext& context, Lease& lease,
                                                           const LakePath& path, std::uint64_t k);

}  // namespace queen::sink
