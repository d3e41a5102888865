#include "machine/plan/consume/redriven.h"

#include <fmt/format.h>

#include "machine/plan/consume/pop.h"

namespace queen::machine::detail {
namespace {

void forget_head(store::CursorRow& row) {
  clear_lease(row);
  reset_retry_state(row);
  row.expiries.reset();
}

// Switches a stored cursor from redriven messages (dead letters returned to the group) back to the
// partition's unread messages, and restores the retry state that the first unread message had.
void turn_to_unread(store::CursorRow& row) {
  if (row.on_redriven()) {
    forget_head(row);
    row.attempt_count = row.redrive->unread_attempts;
    row.batch_retry_count = row.redrive->unread_retries;
    if (row.attempt_count > 0) row.attempt_offset = row.committed + 1;
    row.redrive = store::RedriveCursor{row.redrive->waiting};
  }
  if (row.redrive->waiting == 0) row.redrive.reset();
}

}  // namespace

bool is_of_current_group(const View& view, const store::DeadLetterHead& dead_letter) {
  const auto cursor = store::cursor_of(view, dead_letter.pid, dead_letter.group);
  if (!cursor) return false;
  // A consumer group may have been deleted and recreated since the message failed. It is still the same group
  // if its cursor or its registration is no newer than the failure. Both are checked: a pop that names a
  // partition creates a cursor without a registration, and a group can lose its cursors and stay registered.
  if (cursor->created_at <= dead_letter.failed_at) return true;

  const store::Group* group =
      view.find_group(view.partition(dead_letter.pid).value().queue, dead_letter.group);
  return group->row && group->row->registered_at <= dead_letter.failed_at;
}

void each_redriven(const View& view, Pid pid, std::string_view group, std::int64_t from,
                   FunctionRef<bool(std::int64_t, const store::RedrivenHead&)> visit) {
  store::kRedriven.each(view, store::kRedriven.prefix(pid, group), store::kRedriven.key(pid, group, from),
                        [&](const store::Stored<store::DlqByPosKey, store::RedrivenRow>& stored) {
                          return visit(stored.key().offset, stored.row<store::RedrivenHead>());
                        });
}

bool has_redriven_copy(const View& view, Pid pid, std::string_view group, std::int64_t offset) {
  const auto row = store::kRedriven.find(view, {pid, group, offset});
  return row && store::kRedriven.row_of<store::RedrivenHead>(*row).has_copy;
}

bool keep_redriven_copy(const View& view, store::DeadLetterRow& dead_letter) {
  auto row = store::kRedriven.get(view, {dead_letter.pid, dead_letter.group, dead_letter.offset});
  if (!row || !row->has_copy) return false;
  dead_letter.in_log = false;
  dead_letter.transaction_id = std::move(row->transaction_id);
  dead_letter.message_id = row->message_id;
  dead_letter.payload = std::move(row->payload);
  return true;
}

void turn_to_redriven(const View& view, Pid pid, std::string_view group, store::CursorRow& row) {
  INVARIANT(row.redrive.has_value(), "group {} has nothing redriven in partition {}", group, pid.value);
  std::optional<std::int64_t> lowest;
  each_redriven(view, pid, group, 0, [&](std::int64_t offset, const auto&) {
    lowest = offset;
    return false;
  });
  // The cursor says that dead letters are waiting for redelivery, but none is stored. That happens if an
  // operator has skipped the log entry that added them. Reset the count, and go on with the partition's
  // unread messages.
  if (!lowest) {
    row.redrive->waiting = 0;
    return turn_to_unread(row);
  }

  if (!row.on_redriven()) {
    row.redrive->unread_attempts = row.attempt_offset == row.committed + 1 ? row.attempt_count : 0;
    row.redrive->unread_retries = row.batch_retry_count;
  }
  if (std::exchange(row.redrive->head, *lowest) != *lowest) forget_head(row);
  to_head_cursor(row);
}

void emit_head_cursor(Cycle& cycle, CursorSet&& set) {
  store::CursorRow& row = set.row;
  if (!row.on_redriven()) return cycle.emit(std::move(set));

  store::RedriveCursor& redrive = *row.redrive;
  const std::int64_t next = row.committed + 1;
  INVARIANT(next >= redrive.head, "the cursor moved back from redriven offset {} to {}", redrive.head, next);
  std::uint64_t passed = 0;
  bool next_is_redriven = false;
  each_redriven(cycle.view, set.pid, set.group, redrive.head, [&](std::int64_t offset, const auto&) {
    next_is_redriven = offset == next;
    if (offset < next) ++passed;
    return offset < next;
  });
  if (passed > 0) cycle.emit(RedrivenDelete{set.pid, set.group.str(), redrive.head, next - 1, set.queue_id});
  redrive.waiting -= std::min(passed, redrive.waiting);
  redrive.head = next;
  redrive.batch_end = row.batch_end.value_or(-1);

  // To redeliver dead letters, this copy of the cursor had its `committed` offset moved back to them. Restore
  // the group's real offset before the cursor is stored. A lease on such messages covers nothing after that
  // offset, so the lease's last offset (`batch_end`) is set to it too.
  const store::CursorRow stored = store::cursor_of(cycle.view, set.pid, set.group).value();
  row.committed = stored.committed;
  row.total_consumed = stored.total_consumed;
  if (row.worker) row.batch_end = row.committed;
  if (!next_is_redriven) turn_to_unread(row);
  cycle.emit(std::move(set));
}

bool passes_too_many_failures(Cycle& cycle, Pid pid, std::string_view group, std::int64_t first,
                              std::int64_t last) {
  constexpr std::int64_t kRowsMax = 10'000;
  if (last - first < kRowsMax) return false;

  std::int64_t rows = 0;
  const auto count = [&](std::int64_t offset, const store::RedrivenHead&) {
    return offset <= last && ++rows <= kRowsMax;
  };
  store::kDlqByPos.each(cycle.view, store::kDlqByPos.prefix(pid, group),
                        store::kDlqByPos.key(pid, group, first),
                        [&](const store::DlqByPosKey& at) { return count(at.offset, {}); });
  each_redriven(cycle.view, pid, group, first, count);
  cycle.budget->add_searched_ids(static_cast<std::uint64_t>(rows));
  return rows > kRowsMax;
}

void forget_failures(Cycle& cycle, const store::Queue& queue, const store::CursorRow& before, CursorSet& set,
                     FunctionRef<bool(std::int64_t)> completed) {
  // A command may do only so much work, measured in transaction ids searched
  // (CommandBudget::kSearchedIdsMax). Deleting one row counts as this many.
  constexpr std::uint64_t kIdsPerRow = 128;
  const std::int64_t last = set.row.committed;
  if (last <= before.committed || (!before.redrive && cycle.view.counters(queue.id).dead_letters == 0))
    return;
  // Delete no dead letters if the lease delivered only the newest message (conflation), and that message has
  // failed and blocks the partition. The cursor has then passed only undelivered messages, so none of them
  // has succeeded.
  if (before.lease_conflated && set.row.held()) return;

  // Delete the dead letters only of messages that were delivered. The cursor may also pass messages that
  // retention has removed, or that were skipped because the group gets only the newest or has a filter.
  const std::int64_t delivered =
      before.attempt_offset.value_or(cycle.view.partition(set.pid).value().log_start);
  const std::int64_t first = before.lease_conflated ? last : std::max(before.committed + 1, delivered);

  const auto succeeded = [&](std::int64_t offset) {
    return offset <= last && (!before.matches || before.matches->has(offset)) && completed(offset);
  };

  std::vector<Effect> deletions;
  const auto is_own = [&](const Uuid& id) {
    const auto found = store::kDlq.find(cycle.view, {queue.tenant, queue.name, id});
    return found && is_of_current_group(cycle.view, store::kDlq.row_of<store::DeadLetterHead>(*found));
  };
  const auto visit = [&](const store::Stored<store::DlqByPosKey, std::vector<Uuid>>& ids) {
    const std::int64_t offset = ids.key().offset;
    if (succeeded(offset))
      for (const Uuid& id : ids.row())
        if (is_own(id)) deletions.emplace_back(DlqDelete{queue.tenant, queue.name, id});
    return offset < last;
  };
  store::kDlqByPos.each(cycle.view, store::kDlqByPos.prefix(set.pid, set.group.view()),
                        store::kDlqByPos.key(set.pid, set.group.view(), first), visit);

  if (before.redrive && !before.on_redriven()) {
    std::uint64_t& waiting = set.row.redrive->waiting;
    each_redriven(cycle.view, set.pid, set.group, first, [&](std::int64_t offset, const auto&) {
      if (succeeded(offset)) {
        deletions.emplace_back(RedrivenDelete{set.pid, set.group.str(), offset, offset, queue.hash});
        --waiting;
      }
      return offset < last && waiting > 0;
    });
    turn_to_unread(set.row);
  }

  cycle.budget->add_searched_ids(deletions.size() * kIdsPerRow);
  for (Effect& deletion : deletions) cycle.emit(std::move(deletion));
}

std::size_t drop_redriven(Cycle& cycle, Pid pid, const SharedBytes& group, std::size_t limit) {
  auto cursor = store::cursor_of(cycle.view, pid, group);
  if (!cursor || !cursor->redrive || limit == 0) return 0;

  std::size_t count = 0;
  std::int64_t last = 0;
  each_redriven(cycle.view, pid, group, 0, [&](std::int64_t offset, const auto&) {
    last = offset;
    return ++count < limit;
  });

  std::uint64_t& waiting = cursor->redrive->waiting;
  waiting -= count < limit ? waiting : std::min<std::uint64_t>(count, waiting);
  turn_to_unread(*cursor);

  const std::uint64_t queue = cycle.view.queue(cycle.view.partition(pid).value().queue)->hash;
  cycle.emit(RedrivenDelete{pid, group.str(), 0, last, queue});
  cycle.emit(CursorSet{.pid = pid, .group = group, .row = *std::move(cursor), .queue_id = queue});
  return count;
}

std::size_t return_redriven(Cycle& cycle, const Command& command, Pid pid, const SharedBytes& group,
                            std::string_view error, std::size_t limit) {
  constexpr std::size_t kBytesPerRow = 1024;
  if (limit == 0) return 0;

  std::vector<store::DeadLetterRow> rows;
  std::size_t spent = 0;
  each_redriven(cycle.view, pid, group, 0, [&](std::int64_t offset, const store::RedrivenHead& message) {
    rows.push_back({.pid = pid,
                    .group = group.str(),
                    .offset = offset,
                    .message_id = message.message_id,
                    .transaction_id = std::string(message.transaction_id),
                    .payload = Bytes(message.payload),
                    .error = std::string(error),
                    // A dead letter belongs to a consumer group only if the group existed when it failed. It
                    // is backdated by 1 µs, so that it does not belong to a group that this same log entry
                    // recreates.
                    .failed_at = cycle.now - 1,
                    .in_log = !message.has_copy});
    spent += 1 + (message.transaction_id.size() + message.payload.size()) / kBytesPerRow;
    return spent < limit;
  });

  const store::Queue& queue = *cycle.view.queue(cycle.view.partition(pid).value().queue);
  const std::string purpose = fmt::format("redriven message of partition {}", pid.value);
  drop_redriven(cycle, pid, group, rows.size());
  for (store::DeadLetterRow& row : rows) {
    const Uuid id = derived_uuid(command.request_id, purpose, static_cast<std::uint64_t>(row.offset));
    cycle.emit(DlqInsert{id, queue.tenant, queue.name, std::move(row)});
  }
  return std::min(spent, limit);
}

}  // namespace queen::machine::detail
