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

// Returns whether the bucket lacks the manifest of the last committed window, which `pointer` names, although
// maintenance has not deleted it. Retries transient errors. Returns false if the manifest is under an earlier
// key prefix that the sink may no longer read.
Task<tl::expected<bool, RunStop>> lacks_last_window(QueueContext& context, Lease& lease,
                                                    const Committed& pointer);

enum class EarlierWindows : bool { in_other_bucket, given_up };
// Records that the queue may go on although the bucket lacks the manifest of its last committed window, and
// deletes the operator's `lake continue` request, in one KV write under the lease. With `given_up`, the
// earlier windows are reported as a loss of unknown size, because only their manifests had the record counts.
Task<std::optional<RunStop>> accept_missing_window(QueueContext& context, Lease& lease,
                                                   const Committed& pointer, EarlierWindows earlier);

// Fails the queue if the bucket lacks its last committed window, unless accept_missing_window() has allowed
// that. If the sink was switched to another bucket that has no window of the queue, the gap is taken as
// deliberate, and accepted here.
Task<std::optional<RunStop>> check_bucket_not_behind(QueueContext& context, Lease& lease,
                                                     const Committed& pointer);

// Checks, between a window's upload and its commit, that the bucket was not replaced by an older copy. Fails
// the queue if the bucket lacks the previous window, which `pointer` names, or one of `first_uploads`, the
// objects that were uploaded first: a copy that was put back during the upload would have only the later
// ones. After the failure the window is written again.
Task<std::optional<RunStop>> check_before_commit(QueueContext& context, Lease& lease,
                                                 const Committed& pointer,
                                                 std::span<const ManifestObject> first_uploads);

// Checks whether maintenance may have deleted window number `k` or a later one, by reading the marker object
// that it writes before deleting. Returns the marker's key if so, and otherwise an empty string. Call it
// after looking for the window, so that a deletion in between is not missed.
Task<tl::expected<std::string, RunStop>> find_later_marker(QueueContext& context, Lease& lease,
                                                           const LakePath& path, std::uint64_t k);

}  // namespace queen::sink
