#include "machine/commands/leases.h"

#include <algorithm>

#include "machine/model/lease_expiry.h"
#include "machine/plan/consume/pop.h"
#include "machine/plan/cycle.h"

namespace queen::machine {
namespace detail {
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

ReleaseOutcome plan(Cycle& cycle, const Command& command, const ReleaseCommand& release) {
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

RenewOutcome plan(Cycle& cycle, const Command& command, const RenewCommand& renew) {
  std::vector<store::LeaseByWorkerKey> leases;
  cycle.view.scan(Keyspace::leases_by_worker, store::leases_by_worker_prefix(renew.lease_id), {},
                  [&](BytesView key, BytesView) {
                    auto lease = store::parse_lease_by_worker_key(key);
                    INVARIANT(lease.has_value(), "a lease key is damaged");
                    leases.push_back(std::move(*lease));
                    return true;
                  });
  RenewOutcome out;
  for (const store::LeaseByWorkerKey& lease : leases) {
    const auto partition = must(partition_row(cycle.view, lease.pid));
    // Skip deleted partitions and those of other tenants.
    if (!partition || partition->tenant != command.tenant) continue;
    auto cursor = must(cursor_row(cycle.view, lease.pid, lease.group));
    if (!cursor || cursor->worker != renew.lease_id || !lease_live(*cursor, cycle.now)) continue;
    const std::int64_t expires = std::max(*cursor->lease_expires, cycle.now + renew.seconds * kSecondUs);
    ++out.renewed;
    out.expires_at = std::min(out.expires_at.value_or(expires), expires);
    if (expires == *cursor->lease_expires) continue;
    cursor->lease_expires = expires;
    cycle.emit(CursorSet{lease.pid, lease.group, std::move(*cursor), 0,
                         queue_id(partition->tenant, partition->queue)});
  }
  return out;
}

}  // namespace detail

void ReleaseCommand::check(CommandRules& rules) const {
  for (const End& end : truncated) rules.within("delivered", end.delivered, -1);
  for (const End& end : settled) rules.within("delivered", end.delivered, -1);
}

}  // namespace queen::machine
