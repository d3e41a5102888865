// Finds erasures in the store (docs/internals/erasure.md).
#pragma once

#include "machine/model/row_lookup.h"

namespace queen::machine {

// Names the replicated value (an i64) with the log index of the latest erasure. Every node must remove erased
// data from its files up to that entry.
inline constexpr std::string_view kErasedThroughFlag = "erased_through";

// A state restored from a backup may contain data that was erased after the backup. A tenant's S3 sink
// therefore repeats the erasures recorded in its bucket, and then rewrites the KV row with this key.
inline constexpr std::string_view kErasureSyncKey = "erasures";
// Names the replicated value (an i64) with the time of the last restore from a backup. Release 0.2 set it
// only if the backup had the KV row in which a sink reports that it has repeated erasures (kErasureSyncKey).
inline constexpr std::string_view kRestoredAtFlag = "restored_at";

// Records which messages of a partition the broker has made (derived) from stored data: a timer, a dead
// letter or a record of an open transaction. A node may have started from a disk snapshot that has data which
// was erased later. So until the sink has reapplied such erasures, the planner notes in a KV row the messages
// that it derives from data older than the node's start. All times are log times in µs.
struct DerivedMessages {
  // A time span (`after`, `through`] in which the broker itself added messages to the partition, from stored
  // timers, dead letters or open transactions. That source data dates from between `oldest` and `newest`.
  struct Run {
    std::int64_t after = 0, oldest = 0, newest = 0, through = 0;
  };
  static constexpr std::size_t kRunsMax = 8;
  // The time spans in which the broker added messages from data that it had stored, oldest first.
  std::vector<Run> runs;
};
BOOST_DESCRIBE_STRUCT(DerivedMessages::Run, (), (after, oldest, newest, through))
BOOST_DESCRIBE_STRUCT(DerivedMessages, (), (runs))

inline constexpr std::string_view kTimerGroup = "__timer__";  // the group recorded for dead-lettered timers

inline Uuid erasure_hash(std::string_view partition) {
  return {xxh3_128(partition).canonical};
}

// Returns the latest erasure of a partition with this name, if any. The record of an erasure is kept at least
// as long as a partition has that name.
inline std::optional<store::ErasureRow> find_erasure(const store::View& view, std::string_view tenant,
                                                     std::string_view queue, std::string_view partition) {
  const Uuid hash = erasure_hash(partition);
  for (const store::ErasureStage stage : store::kErasureStages) {
    auto row = store::kErasures.get(view, {stage, tenant, queue, hash});
    if (row && row->partition == partition) return row;
  }
  return std::nullopt;
}

}  // namespace queen::machine
