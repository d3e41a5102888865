// Finds erasures in the store (docs/internals/erasure.md).
#pragma once

#include "machine/model/row_lookup.h"

namespace queen::machine {

// Names the replicated value (an i64) with the log index of the latest erasure. Every node must remove erased
// data from its files up to that entry.
inline constexpr std::string_view kErasedThroughFlag = "erased_through";

// The key of a KV row that a tenant's S3 sink rewrites whenever it has reapplied the erasures recorded in its
// bucket, which a state restored from a backup may lack.
inline constexpr std::string_view kErasureSyncKey = "erasures";
// Names the replicated value (an i64) with the time of the last restore from a backup. Release 0.2 set it
// only if the backup had a KV row under kErasureSyncKey.
inline constexpr std::string_view kRestoredAtFlag = "restored_at";

// Records which messages of a partition the broker has made (derived) from stored data: a timer, a dead
// letter or a record of an open transaction. A node may have started from a disk snapshot that has data which
// was erased later. So until the sink has reapplied such erasures, the planner notes in a KV row the messages
// that it derives from data older than the node's start. All times are log times in µs.
struct DerivedMessages {
  // Some of the partition's messages with a timestamp in (`after`, `through`] were made from stored data,
  // such as timers or dead letters, that dates from between `oldest` and `newest`.
  struct Run {
    std::int64_t after = 0, oldest = 0, newest = 0, through = 0;
  };
  static constexpr std::size_t kRunsMax = 8;
  std::vector<Run> runs;  // the spans of time that have derived messages, oldest first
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
