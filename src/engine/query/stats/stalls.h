// Recognizes the partitions in which one lease or one message keeps a group from advancing.
#pragma once

#include "query/state/partition_stats.h"

namespace queen::query {

// Returns why the consumer group is stalled in the partition, or nullopt if it is not. `cursor` and `row`
// describe the same cursor, which must have a backlog or be stopped at a failed message that waits for an
// operator. The result lacks the partition's name.
std::optional<Stall> find_stall(const store::Partition& partition, const CursorState& cursor,
                                const store::CursorRow& row, std::int64_t now_us);

// Returns whether the group takes leases and its next record has been compacted, so that pops cannot read it.
// That can happen when the group's subscription is changed or its position is set.
bool is_stuck_in_base(const store::View& view, Pid pid, const store::Partition& partition,
                      const store::Group& group);

// Counts a stalled partition among the group's stalls of the same cause, and keeps the details of the one
// that blocks the most messages.
void add_stall(GroupFlow& flow, Stall stall, std::string_view partition);

}  // namespace queen::query
