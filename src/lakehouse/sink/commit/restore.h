// Recovers a queue's state for a new owner: KV documents, the newest usable checkpoint and finished uploads.
#pragma once

#include <cstdint>
#include <optional>
#include <tl/expected.hpp>

#include "sink/context/sink_context.h"
#include "sink/format/manifest.h"
#include "sink/window/window_engine.h"

namespace queen::sink {

struct Restored {
  RestorePoint point;
  StartFrom start = StartFrom::latest;  // never `new_queues`
  std::uint64_t committed_version = 0;  // KV version of the commit pointer; 0 if absent
  std::uint64_t intent_version = 0;     // KV version of the intent, even if it is corrupt
  // A partition created from this time on belongs in the lake from offset 0. Log time, µs.
  std::int64_t mirrored_since = INT64_MAX;
  // Where `latest` began, also if the setting has changed since. Log time, µs.
  std::optional<std::int64_t> chosen_start;
  std::optional<Baseline> baseline;
  LossCount lost;
  std::uint64_t skipped = 0;                     // the stored count of Loss::skipped
  std::optional<MaintenanceIntent> maintenance;  // of the window after the committed one
};

// A baseline is stored in KV rows of this many partitions. All rows but the first are under this prefix.
inline constexpr std::size_t kBaselinePageEntries = 256;
std::string baseline_pages_prefix(const QueueContext& context);

// The failure of a queue whose bucket holds `key`, which the data directory cannot have written.
RunStop bucket_ahead(const LakePath& path, const std::string& key);

// The key of a data object of window `k` or later, under any alignment; empty if there is none, or if the
// bucket cannot be listed. Such a window starts at or after `t_end`, and keys sort by day, hour and window,
// so one request usually suffices.
Task<tl::expected<std::string, RunStop>> find_later_object(QueueContext& context, Lease& lease,
                                                           std::uint64_t k, std::int64_t t_end);

// Loads the state, retrying transient errors. Returns `drained` if interrupted, `fenced` if the lease is
// lost.
Task<tl::expected<Restored, RunStop>> restore(QueueContext& context, Lease& lease);

// Returns the manifest of the finished upload of `intent`, or nullopt if none matches or one of its objects
// is missing. Transient errors are retried, never treated as absence. Fails if the manifest was written from
// another data directory, which means that the bucket is ahead. The caller holds the recovery permit, and no
// window slot.
Task<tl::expected<std::optional<Manifest>, RunStop>> find_finished(QueueContext& context, Lease& lease,
                                                                   const Committed& pointer, Intent intent);

// Warns, once per task, if the last committed window and the current alignment disagree on `hour=` in keys,
// because readers would see two partitioning schemes. Read errors are ignored.
Task<void> warn_if_alignment_changed(QueueContext& context, Committed last);

}  // namespace queen::sink
