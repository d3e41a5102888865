#include "query/state/partition_stats.h"

#include <algorithm>

#include "machine/commands/command.h"
#include "machine/model/lease_expiry.h"
#include "machine/model/retry_policy.h"

namespace queen::query {
namespace {

CursorState state_of(SharedBytes group, const store::CursorRow& row, std::int64_t log_start,
                     std::int64_t now_us) {
  CursorState out{.group = std::move(group), .committed = row.committed, .consumed = row.total_consumed};
  out.held = row.held();
  if (row.redrive) out.redriven = static_cast<std::int64_t>(row.redrive->waiting);
  if (!row.worker || !row.batch_end) return out;

  if (machine::detail::lease_live(row, now_us)) out.lease_expires = row.lease_expires;
  out.on_redriven = row.on_redriven();
  out.leased_from = out.on_redriven ? row.redrive->head : std::max(row.committed + 1, log_start);
  out.leased_to = out.on_redriven ? row.redrive->batch_end : *row.batch_end;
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

void coalesce(OffsetRanges& ranges) {
  std::sort(ranges.begin(), ranges.end(), [](OffsetRange a, OffsetRange b) { return a.first < b.first; });
  std::size_t count = 0;
  for (const OffsetRange range : ranges) {
    if (count > 0 && range.first - 1 <= ranges[count - 1].last)
      ranges[count - 1].last = std::max(ranges[count - 1].last, range.last);
    else if (range.first <= range.last)
      ranges[count++] = range;
  }
  ranges.resize(count);
}

bool in_ranges(const OffsetRanges& ranges, std::int64_t offset) {
  const auto found = std::partition_point(ranges.begin(), ranges.end(),
                                          [&](OffsetRange range) { return range.last < offset; });
  return found != ranges.end() && found->first <= offset;
}

CursorReader::CursorReader(const store::View& view, const store::Queue& queue,
                           std::optional<std::string> only)
    : only_(std::move(only)) {
  const auto add = [&](std::string_view name) {
    if (const store::Group* group = view.find_group(queue.id, name); group != nullptr && group->row)
      registered_.push_back({group->name, store::subscription_start_us(*group->row)});
  };
  if (only_)
    add(*only_);
  else
    store::kGroups.each(view, store::kGroups.prefix(queue.tenant, queue.name),
                        [&](const store::GroupKey& key) { add(key.group); });
}

const CursorStates& CursorReader::read(const store::View& view, Pid pid, const store::Partition& partition,
                                       std::int64_t now_us) {
  cursors_.clear();
  const std::int64_t oldest = store::first_readable(view, partition);
  const auto imply = [&](const Registered& one) {
    if (oldest > partition.last_offset || partition.last_created_at < one.since_us) return;
    cursors_.push_back({.group = one.group,
                        .committed = store::estimated_start(view, pid, partition, one.since_us) - 1,
                        .implied = true});
  };

  // The registered groups and the stored cursors are both ordered by name, so one pass merges them.
  auto next = registered_.begin();
  const auto add = [&](const store::Group& group, const store::CursorRow& row) {
    for (; next != registered_.end() && next->group.view() <= group.name.view(); ++next)
      if (next->group.view() != group.name.view()) imply(*next);
    cursors_.push_back(state_of(group.name, row, oldest, now_us));
    return true;
  };
  if (!only_)
    view.each_cursor(pid, add);
  else if (const store::Group* group = view.find_group(partition.queue, *only_))
    if (const auto row = view.cursor(pid, group->id)) add(*group, *row);
  std::for_each(next, registered_.end(), imply);

  for (CursorState& cursor : cursors_) {
    cursor.beyond_log = oldest < partition.log_start;
    // As in Kafka, the lag of a group whose position is among the compacted records counts offsets, including
    // those of records that compaction has removed.
    if (const auto base = cursor.committed + 1 < oldest ? store::kBases.get(view, pid) : std::nullopt) {
      cursor.committed = std::max(cursor.committed, base->start - 1);
      cursor.beyond_log = true;
    }
  }
  return cursors_;
}

const CursorState* find_cursor(const CursorStates& cursors, std::string_view group) {
  const auto found =
      std::ranges::lower_bound(cursors, group, {}, [](const CursorState& one) { return one.group.view(); });
  return found != cursors.end() && found->group == group && !found->implied ? &*found : nullptr;
}

bool CursorScan::step(Visit visit) {
  now_us_ = 0;
  return partitions_.step([&](const store::View& view, Pid pid, const store::Partition& partition) {
    if (now_us_ == 0) now_us_ = log_time_us(view, clock_);
    if (!reader_) reader_.emplace(view, *view.queue(partition.queue), group_);
    return visit(view, pid, partition, reader_->read(view, pid, partition, now_us_));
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
  count_ += logs_.file_count(log);
}

// Returns the offset up to which a partition counts as consumed: the lowest committed offset of the named
// consumer groups with a stored cursor or, if there are none, that of the default group. A named group that
// has not read the partition yet has an implied cursor at its starting position, which can only lower the
// result.
std::int64_t consumed_to(const CursorStates& cursors) {
  std::optional<std::int64_t> named;
  std::int64_t queue_mode = -1, implied = INT64_MAX;
  for (const CursorState& cursor : cursors) {
    if (cursor.queue_mode())
      queue_mode = cursor.committed;
    else if (cursor.implied)
      implied = std::min(implied, cursor.committed);
    else
      named = std::min(named.value_or(cursor.committed), cursor.committed);
  }
  return std::min(named.value_or(queue_mode), implied);
}

OffsetRanges leased_ranges(const CursorStates& cursors) {
  OffsetRanges out;
  const std::int64_t first = consumed_to(cursors) + 1;
  for (const CursorState& cursor : cursors)
    if (cursor.lease_expires)
      out.push_back(
          {cursor.on_redriven ? cursor.leased_from : std::max(cursor.leased_from, first), cursor.leased_to});
  coalesce(out);
  return out;
}

Attempts attempts_at(store::CursorRow cursor, const store::Partition& partition, std::int64_t offset,
                     std::int64_t now_us) {
  auto failure = machine::last_failure(cursor, now_us);
  machine::to_head_cursor(cursor);

  const bool below_log = cursor.on_redriven() || offset < partition.log_start;
  const std::int64_t first = std::max(cursor.committed + 1, below_log ? 0 : partition.log_start);
  const std::int64_t last =
      std::max({first, cursor.batch_end.value_or(first), failure ? failure->offset : first});
  if (offset < first || offset > last) return {};

  Attempts out{.deliveries = cursor.attempt_offset == first ? cursor.attempt_count : 0,
               .failures = cursor.batch_retry_count,
               .expired_leases = 0,
               .last_error = {}};
  // Report the last error for the message that failed, and for the batch's first unacknowledged message,
  // which is redelivered because of that failure. If the error is an expired lease, report it for every
  // message of the batch.
  if (failure && !failure->error.empty() && failure->offset >= first &&
      (failure->lease_expired || offset == first || offset == failure->offset))
    out.last_error = std::move(failure->error);
  out.expired_leases = machine::detail::expired_leases(cursor, cursor.lease_conflated ? last : first, now_us);
  return out;
}

MessageStats message_stats(const store::Partition& row, const CursorStates& cursors) {
  MessageStats out;
  out.total = row.last_offset + 1 - row.log_start;

  // A client can set a cursor beyond the partition's end, which would make the difference negative.
  const auto unread = std::max<std::int64_t>(0, row.last_offset + 1 - first_unconsumed(row, cursors));
  out.unconsumed = unread;
  for (const CursorState& cursor : cursors)
    out.unconsumed = std::max(out.unconsumed, std::min(cursor.unread(row), unread) + cursor.redriven);
  if (out.unconsumed == 0) return out;

  for (const auto& [first, last] : leased_ranges(cursors)) out.processing += last + 1 - first;
  out.processing = std::min(out.processing, out.unconsumed);
  return out;
}

std::int64_t dead_letters_of(const store::View& view, Pid pid) {
  std::int64_t count = 0;
  store::kDlqByPos.each(view, store::kDlqByPos.prefix(pid),
                        [&](const std::vector<Uuid>& ids) { count += std::ssize(ids); });
  return count;
}

store::QueueCounters counters_of(const store::View& view, std::string_view tenant, std::string_view queue) {
  const store::Queue* found = view.find_queue(tenant, queue);
  return found != nullptr ? view.counters(found->id) : store::QueueCounters{};
}

}  // namespace queen::query
