#include "store/typed/lookups.h"

#include <algorithm>

#include "base/invariant.h"
#include "base/time_units.h"
#include "store/typed/pacing.h"

namespace queen::store {
namespace {

// Returns the first offset from `oldest` on whose message was created at or after `since`, or last_offset +
// 1. Returns nullopt if the binary search needs the metadata of an append that is no longer in memory.
std::optional<std::int64_t> bisect_appends(const TypedView& view, Pid pid, const Partition& partition,
                                           std::int64_t oldest, std::int64_t since) {
  if (partition.last_offset < oldest || partition.last_created_at < since) return partition.last_offset + 1;
  if (partition.created_at >= since) return oldest;

  // Invariant: offsets below `low` are older than `since`; offsets from `high` on are not.
  std::int64_t low = oldest;
  std::int64_t high = partition.last_offset + 1;
  while (low < high) {
    const auto append = append_at(view, pid, low + (high - low) / 2);
    if (!append) return std::nullopt;
    if (append->created_at >= since)
      high = std::max(append->base, low);
    else
      low = append->end + 1;
  }
  return low;
}

// The options of a queue that postpone delivery: a fixed delay after each push, and the window in which a
// partition collects messages.
struct Hold {
  std::int64_t delay_us = 0, window_us = 0, window_max_us = 0;
  bool operator==(const Hold&) const = default;
};

Hold hold_of(const Queue* queue) {
  if (queue == nullptr || !queue->row) return {};
  const QueueRow& row = *queue->row;
  Hold hold{.delay_us = std::max(row.delayed_processing, 0) * kSecondUs,
            .window_us = std::max(row.window_buffer, 0) * kSecondUs,
            .window_max_us = 0};
  if (hold.window_us > 0)
    hold.window_max_us =
        row.window_buffer_max_seconds > 0 ? row.window_buffer_max_seconds * kSecondUs : hold.window_us;
  return hold;
}

bool changes_partition_rates(const Queue* before, const Queue& after) {
  // Skip comparing the rate limits in the usual case: if no unapplied log entry has changed the queue,
  // `before` and `after` are the same object.
  if (before == &after) return false;
  static const QueueRow kNoLimits;
  const QueueRow& old = before != nullptr && before->row ? *before->row : kNoLimits;
  const QueueRow& row = after.row ? *after.row : kNoLimits;
  const auto differs = [&](const GroupLimits& own) {
    return old.limits_of(own.group).partition_rate_limit != row.limits_of(own.group).partition_rate_limit;
  };
  return old.partition_rate_limit != row.partition_rate_limit ||
         std::ranges::any_of(old.group_limits, differs) || std::ranges::any_of(row.group_limits, differs);
}

// Returns the offset at which a group without a cursor starts. If that cannot be told because the timestamps
// of old messages were evicted from memory, returns the first readable offset, which is a lower bound.
std::int64_t first_unread(const TypedView& view, Pid pid, const Partition& partition, const GroupRow& group) {
  const std::int64_t oldest = std::max(partition.log_start, partition.rows_start);
  const auto found = bisect_appends(view, pid, partition, oldest, subscription_start_us(group));
  return found > oldest ? *found : first_readable(view, partition);
}

// Returns the time from which the queue's options delayedProcessing and windowBuffer (`hold`) allow delivery
// of the batch of messages `head`. `head` is empty only if the options were set after the batch's metadata
// was evicted from memory. The delay then counts from the oldest retained message, and windowBuffer does not
// apply.
std::int64_t held_until(const Hold& hold, const Partition& partition, const std::optional<AppendView>& head) {
  if (!head) return hold.delay_us > 0 ? partition.oldest_live_at.value_or(0) + hold.delay_us : 0;
  const std::int64_t window_ends =
      std::min(partition.last_created_at + hold.window_us, head->created_at + hold.window_max_us);
  return std::max(head->created_at + hold.delay_us, window_ends);
}

// Returns whether the group is registered, and the partition belongs to its queue and has had a message.
bool reads(const Group& group, const std::optional<Partition>& partition) {
  return group.row && partition && partition->queue == group.queue && partition->last_offset >= 0;
}

// Returns whether the partition has messages that the group has not settled.
bool is_behind(const TypedView& view, const GroupRow& group, const Partition& partition,
               const std::optional<CursorRow>& cursor) {
  if (cursor) return cursor->committed < partition.last_offset || cursor->redrive;
  return (partition.log_start <= partition.last_offset || first_readable(view, partition) == 0) &&
         partition.last_created_at >= subscription_start_us(group);
}

}  // namespace

std::optional<Pid> pid_of(const TypedView& view, std::string_view tenant, std::string_view queue,
                          std::string_view partition) {
  const Queue* found = view.find_queue(tenant, queue);
  return found != nullptr ? view.find_partition(found->id, partition) : std::nullopt;
}

const Group* group_of(const TypedView& view, std::string_view tenant, std::string_view queue,
                      std::string_view group) {
  const Queue* found = view.find_queue(tenant, queue);
  return found != nullptr ? view.find_group(found->id, group) : nullptr;
}

std::optional<CursorRow> cursor_of(const TypedView& view, Pid pid, std::string_view group) {
  const auto partition = view.partition(pid);
  const Group* found = partition ? view.find_group(partition->queue, group) : nullptr;
  return found != nullptr ? view.cursor(pid, found->id) : std::nullopt;
}

std::optional<PartitionRow> named_partition(const TypedView& view, Pid pid) {
  const auto partition = view.partition(pid);
  if (!partition) return std::nullopt;
  PartitionRow row;
  assign_row(row, *view.queue(partition->queue), view.partition_name(pid), *partition);
  return row;
}

std::optional<AppendView> append_at(const TypedView& view, Pid pid, std::int64_t offset) {
  const auto append = view.next_append(pid, offset);
  return append && append->base <= offset ? append : std::nullopt;
}

std::int64_t first_offset_since(const TypedView& view, Pid pid, const Partition& partition,
                                std::int64_t oldest, std::int64_t since) {
  const auto found = bisect_appends(view, pid, partition, oldest, since);
  INVARIANT(found.has_value(), "partition {} lacks an append row above offset {}", pid.value, oldest);
  return *found;
}

TimestampSearch search_timestamp(const TypedView& view, Pid pid, const Partition& partition,
                                 std::int64_t oldest, std::int64_t since) {
  if (partition.last_offset < oldest || partition.last_created_at < since)
    return {.offset = partition.last_offset + 1, .cold = false};
  if (partition.created_at >= since) return {.offset = oldest, .cold = false};

  const std::int64_t rows = std::max(oldest, partition.rows_start);
  const std::int64_t found = first_offset_since(view, pid, partition, rows, since);
  return {.offset = found, .cold = found == rows && oldest < rows};
}

std::int64_t subscription_start_us(const GroupRow& group) {
  switch (group.mode) {
    case GroupMode::from_now:
      return group.registered_at;
    case GroupMode::timestamp:
      return group.subscription_ts.value_or(group.registered_at);
    case GroupMode::all:
      break;
  }
  return std::numeric_limits<std::int64_t>::min();
}

std::int64_t estimated_start(const TypedView& view, Pid pid, const Partition& partition, std::int64_t since) {
  if (partition.created_at >= since) return first_readable(view, partition);
  if (partition.oldest_live_at >= since) return partition.log_start;
  const std::int64_t oldest = std::max(partition.log_start, partition.rows_start);
  return std::min(bisect_appends(view, pid, partition, oldest, since).value_or(oldest),
                  partition.last_offset);
}

std::int64_t delayed_until(const TypedView& view, Pid pid, const Partition& partition, std::int64_t offset) {
  const Hold hold = hold_of(view.queue(partition.queue));
  return hold == Hold{} ? 0 : held_until(hold, partition, append_at(view, pid, offset));
}

bool has_unread(const TypedView& view, Pid pid, const Group& group) {
  const auto partition = view.partition(pid);
  return reads(group, partition) && is_behind(view, *group.row, *partition, view.cursor(pid, group.id));
}

std::int64_t ready_at(const TypedView& view, Pid pid, const Group& group) {
  const auto partition = view.partition(pid);
  if (!reads(group, partition)) return kNever;
  const auto cursor = view.cursor(pid, group.id);
  if (!is_behind(view, *group.row, *partition, cursor)) return kNever;
  const Queue* queue = view.queue(group.queue);
  if (queue->row && queue->row->pauses.stops(pid)) return kNever;

  // The group can next claim the partition when the cursor's lease and retry delay have ended and the
  // partition's rate limit has a token.
  std::int64_t free_at =
      cursor ? std::max(cursor->lease_expires.value_or(0), cursor->retry_at.value_or(0)) : 0;
  if (cursor && cursor->rate_empty_at != 0)
    free_at = std::max(free_at, partition_bucket(*queue, group.name, *cursor).next_at());
  if (cursor && cursor->redrive) return free_at;

  // The queue's options `delayedProcessing` and `windowBuffer` postpone delivery of the first unread message.
  const Hold hold = hold_of(queue);
  // No delivery delay applies if the queue has none, or if retention has deleted all unread messages: a pop
  // then only moves the cursor.
  if (hold == Hold{} || partition->log_start > partition->last_offset) return free_at;
  const std::int64_t first = cursor ? std::max(cursor->committed + 1, first_readable(*queue, *partition))
                                    : first_unread(view, pid, *partition, *group.row);
  if (first < partition->log_start) return free_at;
  return std::max(free_at, held_until(hold, *partition, append_at(view, pid, first)));
}

bool changes_readiness(const Queue* before, const Queue& after) {
  const auto history_from = [](const Queue* queue) {
    return queue != nullptr && queue->row && queue->row->read_beyond_retention ? queue->row->purged_before
                                                                               : kNever;
  };
  return hold_of(before) != hold_of(&after) || history_from(before) != history_from(&after) ||
         changes_partition_rates(before, after);
}

bool changes_readiness(const Group* before, const Group& after) {
  const bool was_registered = before != nullptr && before->row;
  if (was_registered != after.row.has_value()) return true;
  return was_registered && subscription_start_us(*before->row) != subscription_start_us(*after.row);
}

bool keeps_ready_times(const Queue& queue, const Partition& before, const Partition& after) {
  return after.last_offset > before.last_offset && after.last_created_at >= before.last_created_at &&
         after.log_start == before.log_start && hold_of(&queue) == Hold{};
}

bool may_have_ready(const TypedView& view, const Group& group) {
  return group.row && (view.cursor_count(group.id) > 0 ||
                       view.counters(group.queue).last_push_us >= subscription_start_us(*group.row));
}

}  // namespace queen::store
