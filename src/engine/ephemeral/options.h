// Per-queue options and node-wide settings for ephemeral queues.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

namespace queen::config {
class Reader;
}

namespace queen::ephemeral {

enum class Policy : std::uint8_t { reject, drop_oldest };

// The options requested for a queue. 0 selects the node's default for max_bytes, max_length, lease_seconds
// and retry_limit, and disables the others.
struct Declaration {
  std::int64_t max_bytes = 0, max_length = 0;
  Policy policy = Policy::reject;
  std::int64_t ttl_seconds = 0, lease_seconds = 0, retry_limit = 0;
  std::int64_t window_ms = 0, window_count = 0;
  bool operator==(const Declaration&) const = default;
};

inline constexpr std::int64_t kLeaseSecondsMax = 86'400;
inline constexpr std::int64_t kRetryLimitMax = 1000;
inline constexpr std::int64_t kWindowMsMax = 60'000;
inline constexpr std::int64_t kWindowCountMax = 10'000;

struct Settings {
  std::int64_t node_bytes_max = 256LL << 20;
  std::int64_t queue_bytes_max = 16LL << 20;  // default and upper bound for max_bytes
  std::int64_t queue_length_max = 10'000;     // default and upper bound for max_length
  std::int64_t lease_seconds = 30;
  std::int64_t retry_limit = 5;
  std::int64_t idle_seconds = 300;  // empty undeclared queues are removed after this idle time; 0 = never
};

// `memory_bytes` is the memory limit of the process.
Settings read_settings(config::Reader& in, std::uint64_t memory_bytes);

// Applies the node's defaults and limits. `declared` is nullopt for an implicitly created queue.
inline Declaration effective(const std::optional<Declaration>& declared, const Settings& settings) {
  Declaration out = declared.value_or(Declaration{});
  const auto within = [](std::int64_t requested, std::int64_t otherwise, std::int64_t limit) {
    return std::min(requested == 0 ? otherwise : requested, limit);
  };
  out.max_bytes = within(out.max_bytes, settings.queue_bytes_max, settings.queue_bytes_max);
  out.max_length = within(out.max_length, settings.queue_length_max, settings.queue_length_max);
  out.lease_seconds = within(out.lease_seconds, settings.lease_seconds, kLeaseSecondsMax);
  out.retry_limit = within(out.retry_limit, settings.retry_limit, kRetryLimitMax);
  out.window_ms = std::min(out.window_ms, kWindowMsMax);
  out.window_count = std::min(out.window_count, kWindowCountMax);
  return out;
}

}  // namespace queen::ephemeral
