// Counts a tenant's KV rows and timers.
#pragma once

#include <cstdint>
#include <string>

#include "broker/query/state/state_reads.h"

namespace queen::broker {

struct TenantUsage {
  std::int64_t kv_rows = 0;   // includes expired rows that are not swept yet
  std::int64_t kv_bytes = 0;  // of values
  std::int64_t timers = 0;    // pending
};
enum class UsageKind : std::uint8_t { kv, timers, both };

// Thread-safe. Scans the tenant's rows, so call it through AdminService::post().
TenantUsage count_usage(const StateReads& state, const std::string& tenant, UsageKind what);

}  // namespace queen::broker
