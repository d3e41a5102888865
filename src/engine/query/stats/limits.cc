#include "query/stats/limits.h"

#include <numeric>

#include "store/typed/backlog.h"
#include "store/typed/lookups.h"
#include "store/typed/pacing.h"

namespace queen::query {
namespace {

// Returns whether consumers take messages as fast as the rate limit allows, which keeps its token bucket less
// than half full. That test fails for a bucket of one token, which is full whenever a delivery is due. So the
// result also stays true for a quarter of the time between deliveries after one is due, to let the next pop
// arrive.
bool is_in_full_use(const store::RateBucket& bucket, std::int64_t now_us) {
  if (!bucket.limit.on() || bucket.empty_at == 0) return false;
  const std::int64_t grace_us = bucket.limit.period_us() / bucket.limit.messages / 4;
  return now_us < std::max(std::midpoint(bucket.empty_at, bucket.full_at()), bucket.next_at() + grace_us);
}

std::optional<Limit> limit_of_group(const store::Allowance& allowance, std::int64_t now_us) {
  if (is_in_full_use(allowance.rate, now_us)) return Limit::group_rate;
  return allowance.partitions == 0 ? std::optional(Limit::concurrency) : std::nullopt;
}

}  // namespace

std::optional<Limit> LimitFinder::find(const store::View& view, Pid pid, const store::Partition& row,
                                       const CursorState& cursor, std::int64_t now_us) {
  if (cursor.held) return Limit::hold;

  const store::Queue& queue = *view.queue(row.queue);
  const std::string_view name = cursor.group.view();
  if (!queue.row || !queue.row->limits_of(name).any() || cursor.backlog(row) == 0) return std::nullopt;
  const store::Group* group = view.find_group(queue.id, name);
  if (group == nullptr || group->commits_offsets()) return std::nullopt;

  // Do not name a rate or concurrency limit as the cause of the backlog if the messages are paused or
  // delayed, because they would not be delivered anyway.
  if (queue.row->pauses.stops(name) || queue.row->pauses.stops(pid)) return std::nullopt;
  const store::CursorRow stored = view.cursor(pid, group->id).value_or(store::CursorRow{});
  if (stored.retry_at > now_us) return std::nullopt;
  if (cursor.redriven == 0 && store::delayed_until(view, pid, row, cursor.next(row)) > now_us)
    return std::nullopt;

  auto known = of_groups_.find(name);
  if (known == of_groups_.end())
    known = of_groups_.emplace(name, limit_of_group(store::allowance_of(view, queue, name, now_us), now_us))
                .first;

  // The partition's rate limit is reported in preference to a limit of the whole group, because raising the
  // group's limit would not help this partition.
  if (is_in_full_use(store::partition_bucket(queue, name, stored), now_us)) return Limit::partition_rate;
  if (known->second == Limit::concurrency && cursor.lease_expires) return std::nullopt;
  return known->second;
}

std::optional<BoundedSize> bounded_size(const store::View& view, std::string_view tenant,
                                        std::string_view queue) {
  const auto backlog = store::bounded_backlog(view, tenant, queue);
  if (!backlog) return std::nullopt;
  BoundedSize out{backlog->messages, backlog->max_size};
  if (backlog->slowest != nullptr) out.slowest_group = backlog->slowest->name.str();
  return out;
}

}  // namespace queen::query
