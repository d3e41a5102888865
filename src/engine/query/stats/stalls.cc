#include "query/stats/stalls.h"

#include <algorithm>

#include "base/time_units.h"
#include "machine/model/compaction.h"

namespace queen::query {
namespace {

// A message stalls its partition only after this many failures or expired leases, because a single failure,
// or the restart of a consumer, is routine.
constexpr std::uint32_t kStallAttemptsMin = 2;

// Returns how long a lease may be held before it counts as a stall. The time is shorter if other messages
// wait behind the lease, and shorter still if the lease is far from expiring.
std::int64_t tolerated_lease_us(bool others_wait, std::int64_t left_us) {
  if (!others_wait) return 5 * kMinuteUs;
  return left_us > 10 * kMinuteUs ? 2 * kSecondUs : kMinuteUs;
}

}  // namespace

std::optional<Stall> find_stall(const store::Partition& partition, const CursorState& cursor,
                                const store::CursorRow& row, std::int64_t now_us) {
  const std::int64_t head = row.on_redriven() || row.held() ? row.held_offset() : cursor.next(partition);
  const Attempts attempts = attempts_at(row, partition, head, now_us);
  const std::int64_t held_us = now_us - row.lease_acquired.value_or(now_us);
  const std::int64_t left_us = cursor.lease_expires.value_or(now_us) - now_us;
  const std::int64_t messages = cursor.backlog(partition);
  const auto stall = [&](StallCause cause, std::uint32_t count) {
    return Stall{.cause = cause,
                 .partitions = 1,
                 .partition = "",
                 .messages = static_cast<std::uint64_t>(messages),
                 .attempts = count,
                 .held_us = held_us,
                 .left_us = left_us,
                 .error = attempts.last_error.value_or("")};
  };

  if (row.held()) return stall(StallCause::hold, attempts.failures);
  if (attempts.expired_leases >= kStallAttemptsMin)
    return stall(StallCause::expired_leases, attempts.expired_leases);
  if (cursor.lease_expires && held_us >= tolerated_lease_us(messages > cursor.processing(), left_us))
    return stall(StallCause::held_lease, 0);

  // A single failed delivery also counts as a stall if its retry is more than a minute away.
  const std::uint32_t failures_min = row.retry_at > now_us + kMinuteUs ? 1 : kStallAttemptsMin;
  if (attempts.failures >= failures_min) return stall(StallCause::failures, attempts.failures);
  return std::nullopt;
}

bool is_stuck_in_base(const store::View& view, Pid pid, const store::Partition& partition,
                      const store::Group& group) {
  if (partition.log_start == 0 || machine::reads_compacted(&group)) return false;
  if (const auto cursor = view.cursor(pid, group.id))
    return cursor->committed + 1 < partition.log_start &&
           machine::starts_in_base(view, pid, {.offset = cursor->committed + 1});
  return group.row &&
         machine::starts_in_base(view, pid, {.since_us = store::subscription_start_us(*group.row)});
}

void add_stall(GroupFlow& flow, Stall stall, std::string_view partition) {
  stall.partition = partition;
  const auto same = std::ranges::find(flow.stalls, stall.cause, &Stall::cause);
  if (same == flow.stalls.end()) return flow.stalls.push_back(std::move(stall));
  stall.partitions = ++same->partitions;
  if (stall.messages > same->messages) *same = std::move(stall);
}

}  // namespace queen::query
