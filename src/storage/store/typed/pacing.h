// What the limits of a group allow at one time (docs/internals/pacing.md). The planner decides with these
// functions, and readers of the store explain with them why messages wait. Times are log time in µs.
#pragma once

#include "store/view.h"

namespace queen::store {

// The generic cell rate algorithm (GCRA, ITU-T I.371) as a token bucket. Its only state is the time at which
// the bucket was empty. GCRA usually keeps the time at which it will be full, but that lies in the future and
// depends on the limit; with this form, a changed limit applies at once. Rounding is to whole µs, and never
// exceeds the limit.
struct RateBucket {
  static constexpr std::uint64_t kUnlimited = std::numeric_limits<std::uint64_t>::max();

  RateLimit limit = {};
  std::int64_t empty_at = 0;  // 0 = nothing has been taken

  // Returns how many messages may be delivered, or kUnlimited if the limit is off.
  std::uint64_t tokens(std::int64_t now_us) const;
  // These return the time from which the bucket has one token, and from which it is full; 0 if nothing was
  // taken.
  std::int64_t next_at() const { return has_at(1); }
  std::int64_t full_at() const { return has_at(limit.burst); }
  // Returns `empty_at` after a delivery of `count` messages, at most tokens(). Returns 0 if the limit is off.
  std::int64_t after_taking(std::uint64_t count, std::int64_t now_us) const;

 private:
  std::int64_t has_at(std::int64_t count) const;
};

// Why a group cannot claim messages. `until_us` is the time of the next token or, for concurrency, the first
// expiry of a lease; an ack ends that wait sooner. Of several limits it names the one that lasts longest.
struct Throttle {
  enum class Limit : std::uint8_t { none, concurrency, group_rate, partition_rate };
  Limit limit = Limit::none;
  std::int64_t until_us = 0;

  explicit operator bool() const { return limit != Limit::none; }
};

// What a group may still claim in a queue, in all partitions together.
struct Allowance {
  DeliveryLimits limits = {};
  std::uint64_t partitions = RateBucket::kUnlimited, messages = RateBucket::kUnlimited;
  RateBucket rate = {};    // the bucket of the group's rate limit
  Throttle throttle = {};  // set if `partitions` or `messages` is 0, even if no message waits
};

// Returns what the group may claim at `now_us`. The group need not exist. If it has no limit, only the
// queue's row is read.
Allowance allowance_of(const View& view, const Queue& queue, std::string_view group, std::int64_t now_us);
// Returns the bucket of the partition to which the group's cursor belongs.
RateBucket partition_bucket(const Queue& queue, std::string_view group, const CursorRow& cursor);
// Returns the limit that would keep the group from claiming a partition with this cursor, whether or not a
// message waits there. `allowance` is the group's at `now_us`.
Throttle throttle_of(const Allowance& allowance, const std::optional<CursorRow>& cursor, std::int64_t now_us);

}  // namespace queen::store
