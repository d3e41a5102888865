#include "machine/model/retention_policy.h"

#include <algorithm>

#include "machine/model/row_lookup.h"

namespace queen::machine {

using namespace detail;

namespace {

// The last minute of what a sink has committed is retained for late readers.
constexpr std::int64_t kHoldBackUs = 60 * kSecondUs;
constexpr std::int64_t kHoldSecondsMin = 60;
constexpr std::int64_t kHoldSecondsDefault = 604'800;

std::int64_t ago(std::int64_t now_us, std::int64_t seconds) {
  return now_us - seconds * kSecondUs;
}

// Returns the timestamp from which the sink hold protects messages from retention.
std::int64_t hold_floor(const store::QueueRow& queue, std::int64_t now_us,
                        std::optional<std::int64_t> sink_end) {
  const std::int64_t seconds = queue.retention_sink_hold_max_seconds == 0
                                   ? kHoldSecondsDefault
                                   : queue.retention_sink_hold_max_seconds;
  const std::int64_t cap = ago(now_us, std::max(seconds, kHoldSecondsMin));
  return sink_end ? std::max(*sink_end - kHoldBackUs, cap) : cap;
}

bool cursor_idle(const store::CursorRow& cursor, std::int64_t before_us) {
  return cursor.created_at < before_us && cursor.lease_acquired.value_or(0) < before_us &&
         cursor.lease_expires.value_or(0) < before_us;
}

bool has_row(const View& view, Keyspace keyspace, BytesView prefix) {
  bool found = false;
  view.scan(keyspace, prefix, {}, [&](BytesView, BytesView) {
    found = true;
    return false;
  });
  return found;
}

}  // namespace

std::int64_t Cutoffs::furthest() const {
  return std::max({all, completed, wait});
}

Cutoffs cutoffs_of(const store::QueueRow& queue, std::int64_t now_us, std::optional<std::int64_t> sink_end,
                   std::int64_t txn_window_min_us) {
  Cutoffs out;
  const std::int64_t floor = queue.retention_sink_hold.empty() ? std::numeric_limits<std::int64_t>::max()
                                                               : hold_floor(queue, now_us, sink_end);
  if (queue.retention_enabled && queue.retention_seconds > 0)
    out.all = std::min(ago(now_us, queue.retention_seconds), floor);
  if (queue.retention_enabled && queue.completed_retention_seconds > 0)
    out.completed = std::min(ago(now_us, queue.completed_retention_seconds), floor);
  if (queue.max_wait_time_seconds > 0) out.wait = ago(now_us, queue.max_wait_time_seconds);
  const std::int64_t window = std::max({queue.dedup_window_seconds, queue.completed_retention_seconds, 0});
  out.txns = now_us - std::max(window * kSecondUs, txn_window_min_us);
  out.rows = std::min(out.txns, rows_needed_from(queue, now_us));
  return out;
}

std::int64_t rows_needed_from(const store::QueueRow& queue, std::int64_t now_us) {
  return ago(now_us,
             std::max({queue.delayed_processing, queue.window_buffer, queue.window_buffer_max_seconds, 0}));
}

std::int64_t evicted_before_us(const View& view) {
  const auto row = view.get(Keyspace::flags, store::flag_key(kEvictedBeforeFlag));
  return row ? must(store::decode_i64_row(must(store::decode_bytes_row(*row)))) : 0;
}

Result<std::vector<RegisteredGroup>> registered_groups(const View& view, std::string_view tenant,
                                                       std::string_view queue) {
  std::vector<RegisteredGroup> out;
  bool corrupt = false;
  view.scan(Keyspace::groups, store::groups_prefix(tenant, queue), {}, [&](BytesView key, BytesView value) {
    auto name = store::parse_group_key(key);
    const auto row = store::GroupRow::decode(value);
    corrupt = !name || !row;
    if (!corrupt) out.push_back({std::move(name->group), subscription_start_us(*row)});
    return !corrupt;
  });
  if (corrupt) return Error{Errc::corrupt, "a group row does not decode"};
  return out;
}

Result<Completion> completion_of(const View& view, Pid pid, std::int64_t log_start,
                                 const std::vector<RegisteredGroup>& groups) {
  Completion out;
  std::vector<std::string> with_cursor;
  std::vector<std::pair<std::int64_t, std::int64_t>> acknowledged;  // (after, last] of each cursor
  bool corrupt = false;
  view.scan(Keyspace::cursors, store::cursors_prefix(pid), {}, [&](BytesView key, BytesView value) {
    auto name = store::parse_cursor_key(key);
    const auto row = store::CursorRow::decode(value);
    corrupt = !name || !row;
    if (corrupt) return false;
    out.committed = std::min(out.committed.value_or(row->committed), row->committed);
    with_cursor.push_back(std::move(name->group));
    if (row->total_consumed > 0)
      acknowledged.emplace_back(row->committed - static_cast<std::int64_t>(row->total_consumed),
                                row->committed);
    return true;
  });
  if (corrupt) return Error{Errc::corrupt, "a cursor row does not decode"};
  std::ranges::sort(acknowledged);
  out.acknowledged = log_start - 1;
  for (const auto& [after, last] : acknowledged)
    if (after <= out.acknowledged) out.acknowledged = std::max(out.acknowledged, last);
  for (const RegisteredGroup& group : groups)
    if (!std::ranges::binary_search(with_cursor, group.group))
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

Result<bool> partition_dead(const View& view, Pid pid, const store::PartitionRow& partition,
                            std::int64_t now_us, std::int64_t cleanup_us) {
  const std::int64_t before = now_us - cleanup_us;
  if (partition.created_at >= before || partition.last_write_at >= before) return false;
  if (std::min({partition.log_start, partition.txns_start, partition.rows_start}) <= partition.last_offset)
    return false;
  if (has_row(view, Keyspace::dlq_by_pos, store::dlq_by_pos_prefix(pid))) return false;
  bool idle = true;
  bool corrupt = false;
  view.scan(Keyspace::cursors, store::cursors_prefix(pid), {}, [&](BytesView, BytesView value) {
    const auto row = store::CursorRow::decode(value);
    corrupt = !row;
    idle = !corrupt && cursor_idle(*row, before);
    return idle;
  });
  if (corrupt) return Error{Errc::corrupt, "a cursor row does not decode"};
  // Streams state keeps the partition alive: open windows wait indefinitely for its next message.
  return idle && detail::streams_state_of(view, pid, 1).empty();
}

}  // namespace queen::machine
