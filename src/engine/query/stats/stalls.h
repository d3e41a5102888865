// Recognizes the partitions in which one lease or one message keeps a group from advancing.
#pragma once

#include "query/state/partition_stats.h"

namespace queen::query {

// Returns why the group is stalled in the partition, or nullopt if it is not. `cursor` and `row` describe the
// same cursor, which must have a backlog or be held. The result lacks the partition's name.
std::optional<Stall> find_stall(const store::Partition& partition, const CursorState& cursor,
                                const store::CursorRow& row, std::int64_t now_us);

// Returns whether the group takes leases and would next read a record of the partition's base, which pops
// cannot read. A group gets there when its subscription is changed or its position is set.
bool is_stuck_in_base(const store::View& view, Pid pid, const store::Partition& partition,
                      const store::Group& group);

// Counts `stall` among those of its cause, and keeps the details of the one that holds up the most messages.
void add_stall(GroupFlow& flow, Stall stall, std::string_view partition);

}  // namespace queen::query
