// Maintains the index by which Kafka clients find a record by its time (docs/internals/time-index.md).
#pragma once

#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// Call it for every append, before emitting that. `name` and `before` are of its partition, and `times` is
// empty if they are not known.
void index_times(Cycle& cycle, const Append& append, std::string_view name, const store::Partition& before,
                 const std::optional<store::RecordTimes>& times);
// Merges the rows that the partition's start has passed on its way from `old_start`.
void trim_time_index(Cycle& cycle, Pid pid, std::int64_t old_start);
// Replaces the rows that cover any offset below `end` by one without a time.
void forget_times(Cycle& cycle, Pid pid, std::int64_t end);

}  // namespace queen::machine::detail
