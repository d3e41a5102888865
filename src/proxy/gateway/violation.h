// The limits that a request can exceed, and how the proxy responds to each.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

namespace queen::proxy {

enum class LimitKind : std::uint8_t {
  payload_bytes,
  batch_items,
  retention,
  storage,
  monthly,
  request_rate,
  message_rate,
  queues,
  partitions,
  parked_pops,
  node_parked_pops,
  unsent_bytes,
};

struct LimitRule {
  std::string_view name;
  int status;
  std::string_view code;
  bool always_enforced;  // also if QUEEN_PROXY_ENFORCE is off
};
// Indexed by LimitKind.
inline constexpr std::array kLimitRules = {
    LimitRule{"max_payload_bytes", 413, "payload_too_large", true},
    LimitRule{"max_batch_items", 413, "payload_too_large", true},
    LimitRule{"max_retention_seconds", 403, "quota_exceeded", true},
    LimitRule{"max_retained_bytes", 403, "storage_quota_exceeded", true},
    LimitRule{"monthly_msgs_quota", 403, "quota_exceeded", true},
    LimitRule{"max_req_per_sec", 429, "rate_limited", false},
    LimitRule{"max_msgs_per_sec", 429, "rate_limited", false},
    LimitRule{"max_queues", 403, "quota_exceeded", false},
    LimitRule{"max_partitions_per_queue", 403, "quota_exceeded", false},
    LimitRule{"max_parked_pops", 429, "rate_limited", false},
    LimitRule{"QUEEN_PROXY_CELL_MAX_PARKED", 429, "rate_limited", false},
    LimitRule{"unsent_response_bytes", 429, "rate_limited", false},
};

struct Violation {
  LimitKind kind;
  std::int64_t limit = 0;
  std::string_view remedy;         // a string literal
  std::int64_t retry_after_s = 0;  // 0: the header is not sent
};

}  // namespace queen::proxy
