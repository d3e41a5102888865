// Plans ReleaseCommand: releases undelivered claims, shortens partly delivered ones, and commits
// commit-on-delivery claims.
#include "machine/plan/consume/pop.h"

namespace queen::machine::detail {
namespace {

// A cursor that still holds the command's lease.
struct Claimed {
  store::CursorRow cursor;
  std::uint64_t queue_id = 0;
};
std::optional<Claimed> claimed(Cycle& cycle, const Command& command, const ReleaseCommand& release, Pid pid) {
  const auto partition = must(partition_row(cycle.view, pid));
  auto cursor = must(cursor_row(cycle.view, pid, release.group));
  if (!partition || partition->tenant != command.tenant || !cursor ||
      cursor->worker != release.lease_id.str())
    return std::nullopt;
  return Claimed{std::move(*cursor), queue_id(partition->tenant, partition->queue)};
}

// Commits up to and including `last` and ends the lease.
void settle(store::CursorRow& row, std::int64_t last) {
  row.total_consumed += static_cast<std::uint64_t>(last - row.committed);
  row.committed = last;
  clear_lease(row);
  row.batch_retry_count = 0;
  row.attempt_offset.reset();
  row.attempt_count = 0;
}

void release_undelivered(store::CursorRow& row) {
  clear_lease(row);
  if (row.attempt_count > 0) --row.attempt_count;
  if (row.attempt_count == 0) row.attempt_offset.reset();
}

}  // namespace

ReleaseOutcome plan_release(Cycle& cycle, const Command& command, const ReleaseCommand& release) {
  ReleaseOutcome out;
  const auto change = [&](Pid pid, const auto& update) {
    auto claim = claimed(cycle, command, release, pid);
    if (!claim || !update(claim->cursor)) return claim.has_value();
    cycle.emit(CursorSet{pid, release.group, claim->cursor, 0, claim->queue_id});
    return true;
  };
  for (const auto& partial : release.truncated)
    change(partial.pid, [&](store::CursorRow& row) {
      if (partial.delivered <= row.committed) return false;
      row.batch_end = partial.delivered;
      return true;
    });
  for (const auto& end : release.settled) {
    const bool ours = change(end.pid, [&](store::CursorRow& row) {
      if (end.delivered > row.committed)
        settle(row, end.delivered);
      else
        release_undelivered(row);
      return true;
    });
    if (!ours) out.lost.push_back(end.pid);
  }
  for (const Pid pid : release.pids)
    change(pid, [](store::CursorRow& row) {
      release_undelivered(row);
      return true;
    });
  return out;
}

}  // namespace queen::machine::detail
