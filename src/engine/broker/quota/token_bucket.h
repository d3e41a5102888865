// A token bucket rate limiter, used by TenantLimiter and the proxy. Not thread-safe.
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
    refill(now_us, per_second, burst);

    const double needed = std::min(static_cast<double>(count), capacity);
    constexpr double kRounding = 1e-6;  // floating-point tolerance
    if (tokens_ + kRounding < needed)
      return std::max<std::int64_t>(1, static_cast<std::int64_t>(std::ceil((needed - tokens_) / rate)));
    tokens_ -= static_cast<double>(count);
    return std::nullopt;
  }

  // Takes `count` tokens even if that leaves the bucket in debt.
  void charge(std::int64_t now_us, std::int64_t count, std::int64_t per_second, std::int64_t burst) {
    refill(now_us, per_second, burst);
    tokens_ -= static_cast<double>(count);
  }

 private:
  void refill(std::int64_t now_us, std::int64_t per_second, std::int64_t burst) {
    const auto capacity = static_cast<double>(burst);
    if (!filled_at_) tokens_ = capacity;
    const std::int64_t since_us = filled_at_.value_or(now_us);
    filled_at_ = std::max(now_us, since_us);
    tokens_ += static_cast<double>(*filled_at_ - since_us) * static_cast<double>(per_second) / 1e6;
    tokens_ = std::min(tokens_, capacity);
  }

  double tokens_ = 0;
  std::optional<std::int64_t> filled_at_;
};

}  // namespace queen::broker
