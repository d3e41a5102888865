// A token bucket rate limiter. TenantLimiter keeps one per tenant and kind of request. Not thread-safe.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <optional>

namespace queen::broker {

// Tokens that come at a steady rate, up to a burst. Starts full.
class TokenBucket {
 public:
  // Takes `count` tokens; otherwise says in how many seconds (at least 1) it is worth asking again. A call
  // that asks for more than the bucket holds passes when it is full and leaves it in debt: charged whole, and
  // never refused for good.
  std::optional<std::int64_t> take(std::int64_t now_us, std::int64_t count, std::int64_t per_second,
                                   std::int64_t burst) {
    const auto room = static_cast<double>(burst);
    const auto rate = static_cast<double>(per_second);
    if (!filled_at_) tokens_ = room;
    if (filled_at_)
      tokens_ += static_cast<double>(std::max<std::int64_t>(0, now_us - *filled_at_)) * rate / 1e6;
    tokens_ = std::min(tokens_, room);
    filled_at_ = now_us;
    const double needed = std::min(static_cast<double>(count), room);
    constexpr double kRounding = 1e-6;  // of the sums above
    if (tokens_ + kRounding < needed)
      return std::max<std::int64_t>(1, static_cast<std::int64_t>(std::ceil((needed - tokens_) / rate)));
    tokens_ -= static_cast<double>(count);
    return std::nullopt;
  }

 private:
  double tokens_ = 0;
  std::optional<std::int64_t> filled_at_;
};

}  // namespace queen::broker
