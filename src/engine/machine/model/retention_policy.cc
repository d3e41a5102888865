#include "machine/model/retention_policy.h"

#include <algorithm>
#include <boost/container/small_vector.hpp>

#include "machine/model/mirrors.h"
#include "machine/model/row_lookup.h"
#include "machine/model/topic.h"
#include "store/typed/lookups.h"
#include "store/typed/pacing.h"

namespace queen::machine {

using namespace detail;

namespace {

// In a queue whose retention waits for a sink, the minimum age at which a message is removed, even if the
// sink has copied it. This leaves time for late readers. The age is measured from now, not from the sink's
// progress: that advances only after a push, so a full disk that refuses pushes would never be freed.
constexpr std::int64_t kHoldBackUs = 60 * kSecondUs;
constexpr std::int64_t kHoldSecondsMin = 60;
constexpr std::int64_t kHoldSecondsDefault = 604'800;

std::int64_t ago(std::int64_t now_us, std::int64_t seconds) {
  return now_us - seconds * kSecondUs;
}

// Returns the timestamp before which retention removes messages even if the sink has not committed them
// (retentionSinkHoldMaxSeconds).
std::int64_t hold_cap(const store::QueueRow& queue, std::int64_t now_us) {
  return now_us - hold_max_us(queue);
}

// Returns the timestamp from which retention must keep messages for the sink named in the option
// retentionSinkHold.
std::int64_t hold_floor(const store::QueueRow& queue, std::int64_t now_us,
                        std::optional<std::int64_t> sink_end) {
  if (queue.read_beyond_retention) return sink_end.value_or(Cutoffs::kNever);
  const std::int64_t cap = hold_cap(queue, now_us);
  if (!sink_end) return cap;
  return std::max(std::min(*sink_end, now_us - kHoldBackUs), cap);
}

bool cursor_idle(const store::CursorRow& cursor, std::int64_t before_us) {
  return cursor.created_at < before_us && cursor.lease_acquired.value_or(0) < before_us &&
         cursor.lease_expires.value_or(0) < before_us;
}

}  // namespace

std::int64_t hold_max_us(const store::QueueRow& queue) {
  const std::int64_t seconds = queue.retention_sink_hold_max_seconds;
  return kSecondUs * (seconds == 0 ? kHoldSecondsDefault : std::max(seconds, kHoldSecondsMin));
}

std::int64_t Cutoffs::furthest() const {
  return std::max({all, completed, wait});
}

Cutoffs cutoffs_of(const store::QueueRow& queue, std::int64_t now_us, std::optional<std::int64_t> sink_end,
                   std::int64_t txn_window_min_us) {
  Cutoffs out = cutoffs_without_hold(queue, now_us, txn_window_min_us);
  if (queue.retention_sink_hold.empty()) return out;
  const std::int64_t floor = hold_floor(queue, now_us, sink_end);
  out.all = std::min(out.all, floor);
  out.completed = std::min(out.completed, floor);
  return out;
}

Cutoffs cutoffs_without_hold(const store::QueueRow& queue, std::int64_t now_us,
                             std::int64_t txn_window_min_us) {
  Cutoffs out;
  if (queue.retention_enabled && queue.retention_seconds > 0) out.all = ago(now_us, queue.retention_seconds);
  if (queue.retention_enabled && queue.completed_retention_seconds > 0)
    out.completed = ago(now_us, queue.completed_retention_seconds);
  if (queue.max_wait_time_seconds > 0) out.wait = ago(now_us, queue.max_wait_time_seconds);
  const std::int64_t window = std::max({queue.dedup_window_seconds, queue.completed_retention_seconds, 0});
  out.txns = now_us - std::max(window * kSecondUs, txn_window_min_us);
  out.rows = std::min(out.txns, rows_needed_from(queue, now_us));
  return out;
}

LimitsHold limits_hold(const View& view, const store::Queue& queue, std::int64_t now_us) {
  std::set<std::string> sinks = sinks_mirroring(view, queue.tenant, queue.name);
  if (!queue.row->retention_sink_hold.empty()) sinks.insert(queue.row->retention_sink_hold);
  LimitsHold out;
  for (const std::string& sink : sinks) {
    auto end = mirrored_before_us(view, queue.tenant, queue.name, sink, now_us);
    if (!end) end = mirrored_from_us(view, queue.tenant, queue.name, sink);
    const std::int64_t from_us = std::max(end.value_or(Cutoffs::kNever), hold_cap(*queue.row, now_us));
    if (from_us < out.from_us) out = {from_us, sink};
  }
  return out;
}

std::int64_t removed_before_us(const store::QueueRow& queue, std::int64_t now_us) {
  return std::max(queue.removed_before, cutoffs_without_hold(queue, now_us, 0).furthest());
}

void keep_history_times(store::QueueRow& row, const store::QueueRow& old, std::int64_t now_us) {
  row.purged_before = old.purged_before;
  row.removed_before = old.removed_before;
  if (row.read_beyond_retention && row != old)
    row.removed_before = old.read_beyond_retention ? removed_before_us(old, now_us) : now_us;
}

std::int64_t rows_needed_from(const store::QueueRow& queue, std::int64_t now_us) {
  return ago(now_us,
             std::max({queue.delayed_processing, queue.window_buffer, queue.window_buffer_max_seconds, 0}));
}

std::int64_t evicted_before_us(const View& view) {
  static const store::KeyOf<store::FlagKey> key(kEvictedBeforeFlag);
  return number_flag(view, key);
}

std::vector<RegisteredGroup> registered_groups(const View& view, const store::Queue& queue) {
  std::vector<RegisteredGroup> out;
  store::kGroups.each(view, store::kGroups.prefix(queue.tenant, queue.name), [&](const store::GroupKey& key) {
    const store::Group* group = view.find_group(queue.id, key.group);
    INVARIANT(group != nullptr && group->row, "a group row of queue {} does not decode", queue.name);
    out.push_back({group->id, store::subscription_start_us(*group->row)});
  });
  return out;
}

Completion completion_of(const View& view, Pid pid, std::int64_t log_start,
                         const std::vector<RegisteredGroup>& groups) {
  Completion out;
  // The range of offsets (after, last] that each cursor has acknowledged.
  boost::container::small_vector<std::array<std::int64_t, 2>, 16> acknowledged;
  view.each_cursor(pid, [&](const store::Group&, const store::CursorRow& cursor) {
    out.committed = std::min(out.committed.value_or(cursor.committed), cursor.committed);
    if (cursor.total_consumed > 0)
      acknowledged.push_back(
          {cursor.committed - static_cast<std::int64_t>(cursor.total_consumed), cursor.committed});
    return true;
  });

  std::sort(acknowledged.begin(), acknowledged.end());
  out.acknowledged = log_start - 1;
  for (const auto& [after, last] : acknowledged)
    if (after <= out.acknowledged) out.acknowledged = std::max(out.acknowledged, last);

  for (const RegisteredGroup& group : groups)
    if (!view.cursor(pid, group.group))
      out.wanted_us = std::min(out.wanted_us.value_or(group.wanted_us), group.wanted_us);
  return out;
}

bool completed(const Completion& completion, std::int64_t last_offset, std::int64_t timestamp) {
  if (last_offset > completion.acknowledged) return false;
  if (completion.committed && last_offset > *completion.committed) return false;
  return !completion.wanted_us || timestamp < *completion.wanted_us;
}

bool message_due(const Cutoffs& cutoffs, const Completion& completion, std::int64_t last_offset,
                 std::int64_t timestamp) {
  return timestamp < cutoffs.all || timestamp < cutoffs.wait ||
         (timestamp < cutoffs.completed && completed(completion, last_offset, timestamp));
}

bool partition_dead(const View& view, Pid pid, const store::Partition& partition, std::int64_t now_us,
                    std::int64_t cleanup_us) {
  const std::int64_t before = now_us - cleanup_us;
  if (partition.created_at >= before || partition.last_write_at >= before) return false;
  if (std::min({partition.log_start, partition.txns_start, partition.rows_start}) <= partition.last_offset)
    return false;
  if (store::kDlqByPos.count(view, store::kDlqByPos.prefix(pid), 1) > 0) return false;
  if (store::kRemnantPids.contains(view, pid.value)) return false;
  if (const auto& queue = view.queue(partition.queue)->row;
      queue && (queue->pauses.stops(pid) || queue->read_beyond_retention))
    return false;
  if (is_numbered_partition(view, *view.queue(partition.queue), pid)) return false;

  bool idle = true;
  view.each_cursor(pid, [&](const store::Group& group, const store::CursorRow& cursor) {
    // An empty partition may be deleted only once its rate limit has refilled, because a new partition of the
    // same name would start with a full burst.
    idle = !cursor.redrive && !cursor.held() && cursor_idle(cursor, before) &&
           store::partition_bucket(*view.queue(partition.queue), group.name, cursor).full_at() <= now_us;
    return idle;
  });

  // A partition in which a stream query has state is not deleted, because the query's open windows wait
  // indefinitely for the partition's next message.
  return idle && store::kStreamsState.keys_of_partition(view, pid, 1).empty();
}

}  // namespace queen::machine
