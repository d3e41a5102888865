// Finds erasures in the store (docs/internals/erasure.md).
#pragma once

#include "machine/model/row_lookup.h"

namespace queen::machine {

// A flag with the highest ErasureRow::index, as an i64 row. Every node purges its files through that entry.
inline constexpr std::string_view kErasedThroughFlag = "erased_through";

// A tenant's sink rewrites this KV row whenever it has repeated the erasures in its bucket.
inline constexpr std::string_view kErasureSyncKey = "erasures";
// A flag with the log time of the last restore, as an i64 row. Release 0.2 set it only if the backup had a
// row under kErasureSyncKey.
inline constexpr std::string_view kRestoredAtFlag = "restored_at";

// A derived message is one that the broker makes from stored data: a timer, a dead letter or a staged record.
// Whenever a node starts, its data may come from a disk snapshot, and may have been erased since that was
// taken. So until the sink has repeated such erasures, the planner notes in a KV row which messages it
// derives from data that is older than the node's start. All times are log times in µs.
struct DerivedMessages {
  // The partition's messages in (`after`, `through`] include some that are derived from data as old as
  // `oldest`. Each of them is derived from data no newer than `newest`.
  struct Run {
    std::int64_t after = 0, oldest = 0, newest = 0, through = 0;
  };
  static constexpr std::size_t kRunsMax = 8;
  std::vector<Run> runs;  // in the order of the log
};
BOOST_DESCRIBE_STRUCT(DerivedMessages::Run, (), (after, oldest, newest, through))
BOOST_DESCRIBE_STRUCT(DerivedMessages, (), (runs))

inline constexpr std::string_view kTimerGroup = "__timer__";  // the group recorded for dead-lettered timers

inline Uuid erasure_hash(std::string_view partition) {
  return {xxh3_128(partition).canonical};
}

// Returns the last erasure of the partition's name. Its row is kept at least as long as a partition has that
// name.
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
