#include "broker/query/stats/partition_stats.h"

#include <algorithm>

#include "broker/query/store_scan.h"
#include "machine/apply/apply.h"
#include "machine/model/commands.h"

namespace queen::broker {
namespace {

using store::Keyspace;

CursorState state_of(SharedBytes group, const store::CursorRow& row, std::int64_t now_us) {
  CursorState out{std::move(group), row.committed, {}, -1, row.total_consumed, row.batch_retry_count};
  if (row.worker && row.batch_end && row.lease_expires.value_or(0) > now_us) {
    out.lease_expires = row.lease_expires;
    out.leased_to = *row.batch_end;
  }
  return out;
}

}  // namespace

bool CursorState::queue_mode() const {
  return group == machine::kQueueMode;
}

MessageStats& MessageStats::operator+=(const MessageStats& other) {
  total += other.total;
  unconsumed += other.unconsumed;
  processing += other.processing;
  dead_letter += other.dead_letter;
  retained_bytes += other.retained_bytes;
  return *this;
}

void read_cursors(const store::Store& store, Pid pid, std::int64_t now_us, CursorStates& out) {
  out.clear();
  store.each_cursor(pid, [&](const store::Group& group, const store::CursorRow& row) {
    out.push_back(state_of(group.name, row, now_us));
    return true;
  });
}

const CursorState* find_cursor(const CursorStates& cursors, std::string_view group) {
  const auto found =
      std::ranges::lower_bound(cursors, group, {}, [](const CursorState& one) { return one.group.view(); });
  return found != cursors.end() && found->group == group ? &*found : nullptr;
}

bool CursorScan::step(Visit visit) {
  now_us_ = 0;
  return partitions_.step([&](Pid pid, const store::Partition& partition) {
    if (now_us_ == 0) now_us_ = lease_now_us(store_, clock_);
    read_cursors(store_, pid, now_us_, cursors_);
    return visit(pid, partition, cursors_);
  });
}

void CursorScan::run(Visit visit) {
  while (step(visit)) {
  }
}

void QueueSegments::add(LogId queue_id, Pid pid) {
  const LogId log = layout_.of_partition(queue_id, pid);
  if (std::find(counted_.begin(), counted_.end(), log) != counted_.end()) return;
  counted_.push_back(log);
  const auto found = files_.find(log);
  count_ += found == files_.end() ? 0 : found->second.size();
}

std::int64_t consumed_to(const CursorStates& cursors) {
  std::optional<std::int64_t> named, queue_mode;
  for (const CursorState& cursor : cursors) {
    if (cursor.queue_mode())
      queue_mode = cursor.committed;
    else
      named = std::min(named.value_or(cursor.committed), cursor.committed);
  }
  return named.value_or(queue_mode.value_or(-1));
}

MessageStats message_stats(const store::Partition& row, const CursorStates& cursors) {
  MessageStats out;
  out.total = row.last_offset + 1 - row.log_start;
  // A position may be beyond the end.
  out.unconsumed =
      std::max<std::int64_t>(0, row.last_offset - std::max(consumed_to(cursors), row.log_start - 1));
  for (const CursorState& cursor : cursors)
    if (cursor.lease_expires)
      out.processing +=
          std::max<std::int64_t>(0, cursor.leased_to - std::max(cursor.committed, row.log_start - 1));
  out.processing = std::min(out.processing, out.unconsumed);
  return out;
}

std::int64_t dead_letters_of(const store::Store& store, Pid pid) {
  std::int64_t count = 0;
  store.scan(Keyspace::dlq_by_pos, store::dlq_by_pos_prefix(pid), {}, [&](BytesView, BytesView value) {
    const auto ids = intact(store::decode_uuids_row(value));
    count += static_cast<std::int64_t>(ids.size());
    return true;
  });
  return count;
}

store::QueueCounters counters_of(const store::Store& store, std::string_view tenant, std::string_view queue) {
  const store::Queue* found = store.find_queue(tenant, queue);
  return found != nullptr ? store.counters(found->id) : store::QueueCounters{};
}

std::int64_t lease_now_us(const store::Store& store, Clock& clock) {
  return std::max(clock.wall_us(), machine::safe_time_us(store));
}

}  // namespace queen::broker
