// A token bucket rate limiter. TenantLimiter keeps one per tenant and kind of request. Not thread-safe.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <optional>

namespace queen::broker {

// Refills at a steady rate, up to the burst size. Starts full.
class TokenBucket {
 public:
  // Takes `count` tokens and returns nullopt, or returns the seconds (at least 1) until a retry. A request
  // above the burst size passes when the bucket is full and leaves it in debt, so it cannot starve.
  std::optional<std::int64_t> take(std::int64_t now_us, std::int64_t count, std::int64_t per_second,
                                   std::int64_t burst) {
    const auto capacity = static_cast<double>(burst);
    const auto rate = static_cast<double>(per_second);
    if (!filled_at_) tokens_ = capacity;
    if (filled_at_)
      tokens_ += static_cast<double>(std::max<std::int64_t>(0, now_us - *filled_at_)) * rate / 1e6;
    tokens_ = std::min(tokens_, capacity);
    filled_at_ = now_us;
    const double needed = std::min(static_cast<double>(count), capacity);
    constexpr double kRounding = 1e-6;  // floating-point tolerance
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
