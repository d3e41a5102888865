// Maintains the index by which Kafka clients find a record by its time (docs/internals/time-index.md).
#pragma once

#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// Adds an append to the index from timestamps to offsets. Call it for every append, before emitting the
// append. `name` and `before` are the name and the current row of its partition. `times` is empty if the
// record times are not known.
void index_times(Cycle& cycle, const Append& append, std::string_view name, const store::Partition& before,
                 const std::optional<store::RecordTimes>& times);
// Merges the offset ranges of the index by time that now lie below the partition's start, which has just
// advanced from `old_start`.
void trim_time_index(Cycle& cycle, Pid pid, std::int64_t old_start);
// Drops the timestamps of the offsets below `end` from the partition's index from timestamps to offsets. All
// index entries that cover such an offset become a single entry with an unknown time.
void forget_times(Cycle& cycle, Pid pid, std::int64_t end);

}  // namespace queen::machine::detail
