#include "store/typed/pacing.h"

#include <algorithm>

#include "store/schema/tables.h"

namespace queen::store {
namespace {

// Returns how many µs the rate limit's token bucket needs to gain `count` tokens, rounded up. `count` is at
// most the bucket's capacity.
std::int64_t refill_us(const RateLimit& limit, std::int64_t count) {
  return (count * limit.period_us() + limit.messages - 1) / limit.messages;
}

void extend(Throttle& throttle, Throttle::Limit limit, std::int64_t until_us, std::int64_t now_us) {
  if (until_us > std::max(now_us, throttle.until_us)) throttle = {limit, until_us};
}

}  // namespace

std::int64_t RateBucket::has_at(std::int64_t count) const {
  return limit.on() && empty_at != 0 ? std::max<std::int64_t>(empty_at + refill_us(limit, count), 0) : 0;
}

std::uint64_t RateBucket::tokens(std::int64_t now_us) const {
  if (!limit.on()) return kUnlimited;
  if (now_us >= full_at()) return static_cast<std::uint64_t>(limit.burst);
  return static_cast<std::uint64_t>(std::max<std::int64_t>(now_us - empty_at, 0) * limit.messages /
                                    limit.period_us());
}

std::int64_t RateBucket::after_taking(std::uint64_t count, std::int64_t now_us) const {
  if (!limit.on()) return 0;
  const auto taken = static_cast<std::int64_t>(count);
  std::int64_t at_us = now_us - (limit.burst - taken) * limit.period_us() / limit.messages;
  if (empty_at != 0) at_us = std::max(at_us, empty_at + refill_us(limit, taken));
  return at_us != 0 ? at_us : 1;
}

Allowance allowance_of(const View& view, const Queue& queue, std::string_view group, std::int64_t now_us) {
  Allowance out;
  if (queue.row) out.limits = queue.row->limits_of(group);
  if (out.limits.max_concurrency > 0) {
    const Group* found = view.find_group(queue.id, group);
    const LiveLeases leases = found != nullptr ? view.live_leases(found->id, now_us) : LiveLeases{};
    const auto most = static_cast<std::size_t>(out.limits.max_concurrency);
    out.partitions = most - std::min(leases.count, most);
    if (out.partitions == 0) out.throttle = {Throttle::Limit::concurrency, leases.first_expiry_us};
  }
  if (out.limits.rate_limit.on()) {
    out.rate = {out.limits.rate_limit, kGroupRates.get(view, {queue.tenant, queue.name, group}).value_or(0)};
    out.messages = out.rate.tokens(now_us);
    extend(out.throttle, Throttle::Limit::group_rate, out.rate.next_at(), now_us);
  }
  return out;
}

RateBucket partition_bucket(const Queue& queue, std::string_view group, const CursorRow& cursor) {
  return {queue.row ? queue.row->limits_of(group).partition_rate_limit : RateLimit{}, cursor.rate_empty_at};
}

Throttle throttle_of(const Allowance& allowance, const std::optional<CursorRow>& cursor,
                     std::int64_t now_us) {
  Throttle out = allowance.throttle;
  const RateBucket bucket{allowance.limits.partition_rate_limit, cursor ? cursor->rate_empty_at : 0};
  extend(out, Throttle::Limit::partition_rate, bucket.next_at(), now_us);
  return out;
}

}  // namespace queen::store
