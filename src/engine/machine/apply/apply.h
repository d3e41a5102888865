// Applies log entries to the store. The result is identical on every node.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/crash_points.h"
#include "base/result.h"
#include "machine/model/effects.h"
#include "store/store.h"

namespace queen::machine {

// The wake-ups that an applied entry requires.
struct Applied {
  struct QueueTouched {
    std::string tenant, queue;
    auto operator<=>(const QueueTouched&) const = default;
  };
  std::vector<QueueTouched> queues;  // queues that may have new messages to read; sorted, unique
  // A queue in which a lease, delay or window ends at time `at`.
  struct ScheduledWakeUp {
    std::string tenant, queue;
    std::int64_t at = 0;  // µs since the epoch; later than the entry's timestamp
    auto operator<=>(const ScheduledWakeUp&) const = default;
  };
  std::vector<ScheduledWakeUp> later;  // distinct, sorted
  // The earliest due time of the timers that the entry scheduled, in µs since the epoch.
  std::optional<std::int64_t> timer_due;
  // Partitions that an append has left above `retentionMessages` or `retentionBytes`; they may repeat.
  std::vector<Pid> over_limit;
  bool skipped = false;  // at or below the applied index: nothing was changed
};

// Validates the entry, executes its effects in order and updates the metadata, the applied index last. Takes
// the store's write lock. Errors: corrupt (an index gap or violated invariant). After an error the store may
// be partly updated and the node must stop; a restart replays from the checkpoint.
Result<Applied> apply_entry(store::Store& store, EntryIndex index, std::uint64_t term, const Entry& entry,
                            CrashPoints* crash_points = nullptr);

EntryIndex applied_index(const store::View& view);
// Returns the rolling digest of all changes to replicated rows. It is equal on nodes of one version that
// applied the same entries, regardless of batching or restarts.
std::uint64_t digest_chain(const store::View& view);
// Returns the greatest applied entry or message timestamp, which the API reports as `safeTime`.
std::int64_t safe_time_us(const store::View& view);

}  // namespace queen::machine
