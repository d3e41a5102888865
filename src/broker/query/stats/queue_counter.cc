#include "broker/query/stats/queue_counter.h"

#include <algorithm>

#include "broker/query/stats/partition_stats.h"
#include "broker/query/store_scan.h"
#include "machine/model/subscription.h"

namespace queen::broker {
namespace {

void keep_oldest(Backlog& backlog, std::int64_t timestamp, const std::string& partition) {
  if (backlog.oldest_at && *backlog.oldest_at <= timestamp) return;
  backlog.oldest_at = timestamp;
  backlog.oldest_partition = partition;
}

}  // namespace

QueueCounter::QueueCounter(const store::Store& store, AppendIndex& appends, std::string tenant,
                           std::string queue)
    : store_(store),
      appends_(appends),
      tenant_(std::move(tenant)),
      queue_(std::move(queue)),
      queue_id_(qlog::Layout::queue_id(tenant_, queue_).value),
      scan_(store, tenant_, queue_) {
  each_group(store_, tenant_, queue_, [this](const std::string& name, BytesView value) {
    const auto row = decode_row<store::GroupRow>(value);
    counts_.groups.try_emplace(name);
    registrations_.push_back({name, std::nullopt});
    if (row.mode != store::GroupMode::all)
      registrations_.back().since_us = machine::subscription_start_us(row);
    return true;
  });
}

std::optional<QueueCounts> QueueCounter::step(Clock& clock) {
  std::optional<std::int64_t> now_us;
  const bool more = scan_.step([&](Pid pid, const store::PartitionRow& row) {
    if (!now_us) now_us = lease_now_us(store_, clock);
    add_partition(pid, row, *now_us);
    return true;
  });
  for (Deferred& deferred : deferred_) resolve(deferred);
  deferred_.clear();
  if (more) return std::nullopt;

  const auto store_lock = store_.read_lock();
  counts_.counted_at = clock.wall_us();
  counts_.pushed = queue_counter_of(store_, tenant_, queue_, store::Counter::pushed);
  return std::move(counts_);
}

void QueueCounter::add_partition(Pid pid, const store::PartitionRow& row, std::int64_t now_us) {
  const std::vector<CursorState> cursors = cursors_of(store_, pid, now_us);
  const MessageStats stats = message_stats(row, cursors);
  ++counts_.partitions;
  counts_.retained += stats.total;
  counts_.backlog.processing += stats.processing;
  add_backlog(counts_.backlog, pid, row, row.last_offset + 1 - stats.unconsumed);
  for (const CursorState& cursor : cursors) {
    Backlog& backlog = counts_.groups[cursor.group];
    const std::int64_t first = std::max(cursor.committed + 1, row.log_start);
    counts_.consumed += static_cast<std::int64_t>(cursor.consumed);
    if (cursor.lease_expires) backlog.processing += std::max<std::int64_t>(0, cursor.leased_to + 1 - first);
    add_backlog(backlog, pid, row, first);
  }
  for (const Registration& registration : registrations_)
    if (std::ranges::find(cursors, registration.group, &CursorState::group) == cursors.end())
      add_unread(registration, pid, row);
}

// A group without a cursor has a pending row if the partition has messages for it.
void QueueCounter::add_unread(const Registration& registration, Pid pid, const store::PartitionRow& row) {
  if (!store_.get(store::Keyspace::pending, store::pending_key(tenant_, queue_, registration.group, pid)))
    return;
  Backlog& backlog = counts_.groups[registration.group];
  if (!registration.since_us || row.oldest_live_at >= registration.since_us)
    return add_backlog(backlog, pid, row, row.log_start);
  deferred_.push_back(
      {&backlog, pid, row.partition, row.log_start, row.last_offset + 1, registration.since_us});
}

void QueueCounter::add_backlog(Backlog& backlog, Pid pid, const store::PartitionRow& row,
                               std::int64_t first) {
  if (first > row.last_offset) return;
  backlog.messages += row.last_offset + 1 - first;
  ++backlog.partitions;
  // Most partitions have no message that is older than the oldest so far, and need no lookup.
  if (backlog.oldest_at && row.oldest_live_at >= backlog.oldest_at) return;
  if (first == row.log_start && row.oldest_live_at)
    keep_oldest(backlog, *row.oldest_live_at, row.partition);
  else if (const auto append = append_row_at(store_, pid, first))
    keep_oldest(backlog, append->created_at, row.partition);
  else
    deferred_.push_back({&backlog, pid, row.partition, first, row.last_offset + 1, std::nullopt});
}

// An index that cannot be read leaves its partition out of the age. /health reports the damage.
void QueueCounter::resolve(Deferred& deferred) {
  if (deferred.since_us) {
    deferred.first =
        appends_.first_at_or_after(deferred.pid, queue_id_, deferred.first, deferred.end, *deferred.since_us)
            .value_or(deferred.first);
    if (deferred.first == deferred.end) return;
    deferred.backlog->messages += deferred.end - deferred.first;
    ++deferred.backlog->partitions;
  }
  const auto timestamp = appends_.timestamp(deferred.pid, queue_id_, deferred.first);
  if (timestamp && *timestamp) keep_oldest(*deferred.backlog, **timestamp, deferred.partition);
}

}  // namespace queen::broker
