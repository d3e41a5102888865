// Default rate limits, and how quotas are enforced.
#pragma once

#include <cstddef>
#include <cstdint>

namespace queen::config {
class Reader;
}

namespace queen::broker {

struct QuotaSettings {
  // A rate limit per tenant and node.
  struct Rate {
    std::int64_t per_second = 0, burst = 0;
    bool limits_default_tenant = true;
  };
  Rate kv_reads{200, 400}, kv_writes{100, 200};
  Rate ephemeral_messages{5000, 10'000};
  std::size_t tenants_max = 10'000;  // tenants whose rates and quotas are tracked
  // Whether tenants without a quota row for KV are refused (QUEEN_KV_REQUIRE_GRANT).
  bool kv_require_grant = false;
  // Percentages of a tenant's KV quota. A tenant that has reached its quota may write again below
  // `kv_quota_release_percent`, and its usage is measured more often above `kv_quota_hot_percent`.
  std::int64_t kv_quota_release_percent = 90, kv_quota_hot_percent = 80;
  bool ephemeral_require_grant = false;
};

// Reads the quota settings into `out`, whose current values are the defaults.
void read_quota_settings(config::Reader& in, QuotaSettings& out);

}  // namespace queen::broker
