#include "broker/query/stats/queue_status.h"

#include <algorithm>
#include <map>
#include <set>

#include "base/time_units.h"
#include "broker/query/store_scan.h"
#include "store/schema/keys.h"

namespace queen::broker {

using store::Keyspace;

namespace {

void add_write_times(const store::PartitionRow& row, std::int64_t now_us, QueueActivity& queue) {
  queue.created_in_day += now_us - row.created_at <= kDayUs ? 1 : 0;
  if (row.last_offset < 0) return;
  const std::int64_t idle_us = now_us - row.last_write_at;
  queue.written_in_hour += idle_us <= kHourUs ? 1 : 0;
  queue.written_in_day += idle_us <= kDayUs ? 1 : 0;
  queue.written_in_week += idle_us <= 7 * kDayUs ? 1 : 0;
  queue.oldest_write_at = std::min(queue.oldest_write_at.value_or(row.last_write_at), row.last_write_at);
  queue.newest_write_at = std::max(queue.newest_write_at.value_or(row.last_write_at), row.last_write_at);
}

}  // namespace

bool QueueFilter::matches(std::string_view name, const store::QueueRow& row) const {
  return (!queue || *queue == name) &&
         (!namespace_name || *namespace_name == row.namespace_name.value_or("")) &&
         (!task || *task == row.task.value_or(""));
}

void StatusReads::add_partitions(const std::string& tenant, QueueActivity& queue) {
  std::set<std::string> groups;
  each_row(store_, Keyspace::groups, store::groups_prefix(tenant, queue.name), [&](BytesView key, BytesView) {
    auto name = store::parse_group_key(key);
    INVARIANT(name.has_value(), "a group's key does not parse");
    groups.insert(std::move(name->group));
    return true;
  });
  each_partition(store_, tenant, queue.name, [&](Pid pid, const store::PartitionRow& row) {
    const std::int64_t now_us = lease_now_us(store_, clock_);
    const auto cursors = cursors_of(store_, pid, now_us);
    add_write_times(row, now_us, queue);
    queue.stats += message_stats(row, cursors);
    ++queue.partitions;
    bool leased = false;
    for (const CursorState& cursor : cursors) {
      groups.insert(cursor.group);
      queue.consumed += static_cast<std::int64_t>(cursor.consumed);
      if (!cursor.lease_expires) continue;
      leased = true;
      ++queue.leases;
      queue.leased_messages += std::max<std::int64_t>(0, cursor.leased_to - cursor.committed);
    }
    queue.leased_partitions += leased ? 1 : 0;
    return true;
  });
  queue.groups = groups.size();
}

void StatusReads::add_dead_letters(const std::string& tenant, const std::string& queue, StatusView& out) {
  std::map<std::string, std::uint64_t> errors;
  for (auto& [error, count] : out.errors) errors.emplace(std::move(error), count);
  std::set<Pid> partitions;
  each_row(store_, Keyspace::dlq, store::dlq_prefix(tenant, queue), [&](BytesView, BytesView value) {
    auto row = decode_row<store::DeadLetterRow>(value);
    partitions.insert(row.pid);
    const bool known = errors.contains(row.error);
    if (known || errors.size() < StatusView::kErrorsMax) ++errors[std::move(row.error)];
    return ++out.dead_letters_seen < StatusView::kDeadLettersMax;
  });
  out.dead_partitions += partitions.size();
  out.errors.assign(errors.begin(), errors.end());
}

std::vector<QueueActivity> StatusReads::activity(const std::string& tenant, const QueueFilter& filter) {
  std::vector<QueueActivity> queues;
  each_row(store_, Keyspace::queues, store::queues_prefix(tenant), [&](BytesView key, BytesView value) {
    auto name = store::parse_queue_key(key);
    INVARIANT(name.has_value(), "a queue's key does not parse");
    auto row = decode_row<store::QueueRow>(value);
    if (!filter.matches(name->queue, row)) return true;
    QueueActivity& queue = queues.emplace_back();
    queue.name = std::move(name->queue);
    queue.row = std::move(row);
    return true;
  });
  for (QueueActivity& queue : queues) {
    add_partitions(tenant, queue);
    const auto store_lock = store_.read_lock();
    queue.stats.dead_letter = queue_counter_of(store_, tenant, queue.name, store::Counter::dlq_count);
    queue.stats.retained_bytes = queue_counter_of(store_, tenant, queue.name, store::Counter::retained_bytes);
  }
  return queues;
}

StatusView StatusReads::queue_status(const std::string& tenant, const QueueFilter& filter) {
  StatusView out;
  out.queues = activity(tenant, filter);
  for (const QueueActivity& queue : out.queues) {
    if (queue.stats.dead_letter > 0 && out.dead_letters_seen < StatusView::kDeadLettersMax)
      add_dead_letters(tenant, queue.name, out);
  }
  std::ranges::stable_sort(out.errors, std::greater<>(), &std::pair<std::string, std::uint64_t>::second);
  return out;
}

}  // namespace queen::broker
