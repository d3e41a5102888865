// Recognizes the partitions in which one lease or one message keeps a group from advancing.
#pragma once

#include "query/state/partition_stats.h"

namespace queen::query {

// Returns why the consumer group is stalled in the partition, or nullopt if it is not. The caller fills in
// the partition's name. `cursor` and `row` are two forms of the group's cursor, which must have unread
// messages or be stopped at a failed message that waits for an operator.
std::optional<Stall> find_stall(const store::Partition& partition, const CursorState& cursor,
                                const store::CursorRow& row, std::int64_t now_us);

// Returns whether a group that consumes with pops is stuck, because its next record is in the compacted part
// of the partition, which pops cannot read. That can happen when the group's subscription is changed or its
// position is set.
bool is_stuck_in_base(const store::View& view, Pid pid, const store::Partition& partition,
                      const store::Group& group);

// Counts a stalled partition among the group's stalls of the same cause, and keeps the details of the one
// that blocks the most messages.
void add_stall(GroupFlow& flow, Stall stall, std::string_view partition);

}  // namespace queen::query
