// Searches over the typed rows, for the planner and for readers of the store alike. The central one is
// ready_at().
//
// A pop must find a partition that its group may claim, among perhaps millions that are consumed, leased or
// delayed. ready_at() gives, for one partition and group, the earliest time of a claim. It depends only on
// the rows and not on the clock. For each registered group the store keeps a *ready set* (pid_schedule.h)
// with that time for every partition that has something unread, and a pop looks for a time that has passed.
//
//   pid 1   everything consumed            kNever: not in the set
//   pid 2   unread messages                0: ready now
//   pid 3   leased until 12:00:30          12:00:30
//   pid 4   a failed ack, retry at 12:05   12:05:00
//
// So nothing has to happen when a lease or a delay ends. In return, every write that can change the result
// must update the set. put_partition() and put_cursor() do so for their partition, and a change of a queue or
// group for which changes_readiness() is true rebuilds the sets. An option that ready_at() starts to read
// must be added to changes_readiness() too, or its partitions keep their old times.
//
// The two possible errors differ. A time that is too early costs a wasted look, because the planner checks
// the rows before it claims. A time that is too late, or a missing partition, leaves messages undelivered. So
// where the exact time is unknown, ready_at() returns an earlier one.
//
// The sets are derived and never stored: a boot builds them, and check_indexes() compares them with the rows.
// The planner's overlay has no sets of its own. It calls ready_at() for the partitions that it has changed,
// and asks the store about the others. See docs/internals/state.md.
#pragma once

#include "store/schema/typed_view.h"

namespace queen::store {

// These look up a partition or a group by its names. In a loop, resolve the queue and the group once and use
// their ids.
std::optional<Pid> pid_of(const TypedView& view, std::string_view tenant, std::string_view queue,
                          std::string_view partition);
const Group* group_of(const TypedView& view, std::string_view tenant, std::string_view queue,
                      std::string_view group);
// Returns the named group's cursor in the partition, or nullopt if it has none or the partition is deleted.
std::optional<CursorRow> cursor_of(const TypedView& view, Pid pid, std::string_view group);
// Returns the partition with copies of its tenant, queue and partition names, for use after the store's lock
// is released.
std::optional<PartitionRow> named_partition(const TypedView& view, Pid pid);

// Calls `visit(pid)` for the queue's partitions from `from` on, in creation order, until it returns false.
// `visit` may change the view.
void each_pid(const TypedView& view, QueueId queue, Pid from, const auto& visit) {
  for (auto pid = view.next_partition(queue, from); pid && visit(*pid);)
    pid = view.next_partition(queue, Pid{pid->value + 1});
}

// Returns the lowest offset that a read may ask for: log_start, or 0 if the queue reads messages that
// retention has removed from the lake (its copy in S3). The lake may have expired some of the early offsets,
// which the store does not know.
inline std::int64_t first_readable(const Queue& queue, const Partition& partition) {
  const bool beyond =
      queue.row && queue.row->read_beyond_retention && partition.last_created_at >= queue.row->purged_before;
  return beyond ? 0 : partition.log_start;
}
inline std::int64_t first_readable(const TypedView& view, const Partition& partition) {
  return partition.log_start == 0 ? 0 : first_readable(*view.queue(partition.queue), partition);
}

// Returns the metadata of the append (one push's messages) that contains `offset`, or nullopt if it is not in
// memory.
std::optional<AppendView> append_at(const TypedView& view, Pid pid, std::int64_t offset);
// Calls `visit(append)` for the appends that end at or after `offset`, in order, until it returns false.
void each_append(const TypedView& view, Pid pid, std::int64_t offset, const auto& visit) {
  for (auto append = view.next_append(pid, offset); append && visit(*append);)
    append = view.next_append(pid, append->end + 1);
}

// Returns the first offset >= `oldest` whose timestamp is >= `since`, or last_offset + 1 if there is none.
// `oldest` must be at least rows_start, below which the timestamps are not in memory. Uses binary search,
// since timestamps increase with offsets.
std::int64_t first_offset_since(const TypedView& view, Pid pid, const Partition& partition,
                                std::int64_t oldest, std::int64_t since);

// search_timestamp() finds the first offset >= `oldest` whose timestamp is >= `since`. Timestamps below the
// offset rows_start are not in memory, so if `cold` is set, the answer lies in [oldest, rows_start] and must
// be looked up in the log.
struct TimestampSearch {
  std::int64_t offset = 0;
  bool cold = false;
};
TimestampSearch search_timestamp(const TypedView& view, Pid pid, const Partition& partition,
                                 std::int64_t oldest, std::int64_t since);

// Returns the time from which a group reads a partition in which it has no cursor.
std::int64_t subscription_start_us(const GroupRow& group);

// Returns the offset at which a group without a cursor starts if it reads from time `since` on. If that lies
// among the old appends whose metadata was evicted from memory, the result may be too high, but is at most
// last_offset.
std::int64_t estimated_start(const TypedView& view, Pid pid, const Partition& partition, std::int64_t since);

// Returns when the queue's options `delayedProcessing` and `windowBuffer` let the message at `offset` be
// delivered, or 0 if the queue has neither.
std::int64_t delayed_until(const TypedView& view, Pid pid, const Partition& partition, std::int64_t offset);

// Returns whether the group is registered and has something to read in the partition, now or later.
bool has_unread(const TypedView& view, Pid pid, const Group& group);

// Returns when a pop by the group may next claim the partition: once its lease, retry delay, delivery delay
// and buffering window have ended and its rate limit has a token, or 0 if none of them applies. Returns
// kNever if nothing is unread or the partition is paused. The result can be too early only if the next
// message's timestamp was evicted from memory. Pauses and limits of a whole queue or group are left to the
// caller, so that changing them does not touch every partition.
std::int64_t ready_at(const TypedView& view, Pid pid, const Group& group);

// These return whether a change of the queue or group can change when its partitions may be popped (see
// ready_at()). `before` may be null. They ignore pauses of single partitions: whoever pauses or resumes a
// partition must call put_partition() for it.
bool changes_readiness(const Queue* before, const Queue& after);
bool changes_readiness(const Group* before, const Group& after);
// Returns whether a change of a partition leaves ready_at() as it is for every group for which that is not
// kNever. So it is with an append, unless the queue delays its messages.
bool keeps_ready_times(const Queue& queue, const Partition& before, const Partition& after);
// Returns false if the group certainly has nothing to read in any partition. Takes constant time.
bool may_have_ready(const TypedView& view, const Group& group);

}  // namespace queen::store
