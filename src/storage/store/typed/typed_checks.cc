// Verifies the checksums of the typed rows, and the indexes that are derived from them.
#include <fmt/format.h>

#include "store/schema/tables.h"
#include "store/typed/backlog.h"
#include "store/typed/lookups.h"
#include "store/typed/typed_state.h"

namespace queen::store {
namespace detail {
namespace {

// Returns whether `copy`, the decoded row that a Queue or Group caches, equals the encoded row under `key`.
bool is_copy_of(const View& view, Keyspace keyspace, BytesView key, const auto& copy) {
  const auto stored = view.find(keyspace, key);
  return copy ? stored == encode_row(*copy) : !stored;
}

// Recomputes the store's derived indexes and counts from its queues, groups and partitions, and lists the
// differences.
class IndexCheck {
 public:
  IndexCheck(const TypedTables& tables, const TypedRows& rows) : tables_(tables), rows_(rows) {}

  std::vector<std::string> run() && {
    rows_.partitions.each([&](std::uint64_t id, const PartitionSlot& slot) { check_partition({id}, slot); });
    rows_.groups.each([&](std::uint64_t, const auto& slot) { check_group(*slot); });
    rows_.queues.each([&](std::uint64_t, const auto& slot) { check_queue(*slot); });
    expect(leases_ == rows_.leases.size(), "the index of leases has {} claims, and the cursors {}",
           rows_.leases.size(), leases_);
    expect(holds_ == rows_.holds, "the index of holds has {} cursors, and {} are held", rows_.holds.size(),
           holds_.size());
    return std::move(problems_);
  }

 private:
  struct OfQueue {
    IdSet pids;
    std::int64_t partitions = 0, groups = 0;
  };

  template <class... Values>
  void expect(bool holds, fmt::format_string<const Values&...> problem, const Values&... values) {
    if (!holds) problems_.push_back(fmt::format(problem, values...));
  }

  void check_partition(Pid pid, const PartitionSlot& slot) {
    expect(std::ranges::is_sorted(slot.cursors, {}, &CursorSlot::name),
           "the cursors of partition {} are out of order", pid.value);
    for (const CursorSlot& cursor : slot.cursors) {
      const GroupId group = cursor.owner->group.id;
      ++cursors_[group];
      if (!slot.exists()) ++orphans_[group];
      if (cursor.active && cursor.active->row.held()) holds_.emplace(cursor.owner->group.queue, pid, group);
      if (!cursor.active || !cursor.active->row.worker) continue;
      ++leases_;
      ++leases_of_[group];
      const auto claim = tables_.next_claim(*cursor.active->row.worker, pid);
      expect(claim && claim->pid == pid, "the index of leases lacks partition {} of group {}", pid.value,
             cursor.name());
    }

    if (!slot.exists()) return;
    OfQueue& queue = queues_[slot.row.queue];
    queue.pids.insert(pid.value);
    ++queue.partitions;
    expect(tables_.next_written(slot.row.queue, pid, slot.row.last_write_at) == pid,
           "partition {} is not found by the time of its last write", pid.value);
    expect(tables_.find_partition(slot.row.queue, slot.name) == pid, "partition {} is not found by its name",
           pid.value);
  }

  void check_group(const GroupSlot& slot) {
    const Group& group = slot.group;
    const std::string_view name = group.name;
    expect(tables_.find_group(group.queue, name) == &group, "group {} is not found by its name", name);
    expect(slot.cursors == cursors_[group.id], "group {} counts {} cursors and has {}", name, slot.cursors,
           cursors_[group.id]);
    expect(slot.leases.size() == leases_of_[group.id], "group {} lists {} leases and has {}", name,
           slot.leases.size(), leases_of_[group.id]);
    expect(slot.orphans == orphans_[group.id], "group {} counts {} cursors of deleted partitions and has {}",
           name, slot.orphans, orphans_[group.id]);
    expect(rows_.unregistered.contains({group.queue, group.id}) != group.row.has_value(),
           "group {} is wrongly listed as registered or not", name);
    expect(group.row || slot.cursors > 0, "group {} has neither a registration nor a cursor", name);

    if (const Queue* queue = tables_.queue(group.queue))
      expect(is_copy_of(tables_, Keyspace::groups, kGroups.key(queue->tenant, queue->name, name), group.row),
             "group {} differs from its row", name);

    const std::size_t pending = group.row ? check_ready(slot) : 0;
    expect(slot.ready.size() == pending, "the ready set of group {} has {} partitions, expected {}", name,
           slot.ready.size(), pending);
    if (group.row) ++queues_[group.queue].groups;
  }

  // Checks a group's ready set, its index of when each partition may be popped. Returns the number of
  // partitions that the set should have.
  std::size_t check_ready(const GroupSlot& slot) {
    std::size_t pending = 0;
    const IdSet& pids = queues_[slot.group.queue].pids;
    const IdSet& unread_by_all = rows_.queue(slot.group.queue)->unread_by_all;
    for (auto id = pids.next(0); id; id = pids.next(*id + 1)) {
      const Pid pid{*id};
      const std::int64_t at_us = ready_at(tables_, pid, slot.group);
      expect(!unread_by_all.contains(*id) || slot.ready.due_us(pid) != kNever,
             "partition {} counts as unread by all groups, but {} lacks it", *id, slot.group.name.view());
      if (at_us == kNever || (pid >= slot.ready_end && slot.ready.due_us(pid) == kNever)) continue;
      ++pending;
      expect(slot.ready.due_us(pid) == at_us && slot.ready.next(pid, kPidEnd, at_us).pid == pid,
             "the ready set of group {} does not have partition {} at time {}", slot.group.name.view(), *id,
             at_us);
    }
    return pending;
  }

  void check_queue(const QueueSlot& slot) {
    const Queue& queue = slot.queue;
    const OfQueue& found = queues_[queue.id];
    expect(tables_.find_queue(queue.tenant, queue.name) == &queue, "queue {} is not found by its name",
           queue.name);
    expect(is_copy_of(tables_, Keyspace::queues, kQueues.key(queue.tenant, queue.name), queue.row),
           "queue {} differs from its row", queue.name);

    expect(slot.pids == found.pids && std::ssize(slot.partition_names) == found.partitions &&
               slot.counters.partitions == found.partitions,
           "queue {} does not list exactly its {} partitions", queue.name, found.partitions);
    expect(std::ssize(slot.registered) == found.groups && slot.counters.groups == found.groups,
           "queue {} does not list exactly its {} groups", queue.name, found.groups);

    auto backlog = slot.backlog;
    if (backlog) continue_count(tables_, queue.id, *backlog);
    expect(backlog == count_backlog(tables_, queue), "the backlog of queue {} is miscounted", queue.name);
  }

  const TypedTables& tables_;
  const TypedRows& rows_;
  std::map<QueueId, OfQueue> queues_;
  std::map<GroupId, std::size_t> cursors_, orphans_, leases_of_;
  decltype(TypedRows::holds) holds_;
  std::size_t leases_ = 0;
  std::vector<std::string> problems_;
};

// Verifies a queue's counters in memory, and the decoded options that the queue and its consumer groups
// cache. The cached options have no checksums, so they are compared with the encoded rows that they came
// from.
void verify_queue(const View& view, const QueueSlot& slot, VisitEncoded check) {
  RowEncoder::counters(slot, check);
  const auto compare = [&](Keyspace keyspace, BytesView key, const auto& copy) {
    check(keyspace, key, std::nullopt, !copy || is_copy_of(view, keyspace, key, copy));
  };
  const Queue& queue = slot.queue;
  compare(Keyspace::queues, kQueues.key(queue.tenant, queue.name), queue.row);
  for (const GroupSlot* one : slot.registered)
    compare(Keyspace::groups, kGroups.key(queue.tenant, queue.name, one->group.name), one->group.row);
}

}  // namespace
}  // namespace detail

std::vector<std::string> TypedTables::check_indexes() const {
  return detail::IndexCheck(*this, typed_->rows).run();
}

// Verifies the checksums of about `rows_max` in-memory rows that are kept as structs, beginning at `from`.
// That position is the next partition or queue id and, for appends, the next offset, encoded like a key of
// kAppends. A partition's counter of retained bytes is verified with the partition.
Result<VerifyProgress> TypedTables::verify_typed(const ScanPosition& from, std::size_t rows_max) const {
  const AppendKey start = kAppends.parse(from.after).value_or(AppendKey{});
  VerifyProgress out{0, next_table(from.keyspace)};
  Status status;
  const auto check = [&](Keyspace keyspace, BytesView key, std::optional<BytesView> value, bool intact) {
    if (value) ++out.rows;
    if (!intact && status) status = row_corruption(keyspace, key, "checksum does not match in memory");
  };

  // Counts the partitions visited, to bound the work of one call even if they have no rows to verify.
  std::size_t visits = 0;
  const auto goes_on_at = [&](std::uint64_t id, std::int64_t offset) {
    if (out.rows < rows_max && ++visits / 64 < rows_max) return true;
    out.next = ScanPosition{from.keyspace, kAppends.key(Pid{id}, offset)};
    return false;
  };

  detail::RowEncoder encoder;
  const auto verify_slot = [&](std::uint64_t id, const detail::PartitionSlot& slot) {
    const std::int64_t offset = id == start.pid.value ? start.base_offset : 0;
    if (!goes_on_at(id, offset)) return false;
    if (from.keyspace == Keyspace::partitions && slot.exists())
      encoder.partition({id}, *queue(slot.row.queue), slot, check);
    if (from.keyspace == Keyspace::cursors)
      for (const detail::CursorSlot& one : slot.cursors) encoder.cursor({id}, one, check);
    if (from.keyspace != Keyspace::txns) return true;
    for (auto at = slot.appends.next(offset); at && status; at = slot.appends.next(at->view.end + 1)) {
      if (!goes_on_at(id, at->view.base)) return false;
      encoder.append({id}, *at, check);
    }
    return true;
  };

  if (from.keyspace != Keyspace::counters) {
    typed_->rows.partitions.scan(start.pid.value, verify_slot);
  } else {
    typed_->rows.queues.scan(start.pid.value, [&](std::uint64_t id, const auto& slot) {
      if (!goes_on_at(id, 0)) return false;
      detail::verify_queue(*this, *slot, check);
      return true;
    });
  }

  if (!status) return status.error();
  return out;
}

}  // namespace queen::store
