#include "broker/quota/settings.h"

#include "config/reader.h"

namespace queen::broker {

// The default rate limits protect tenants from each other. They apply to the default tenant only if the
// operator sets them explicitly.
void read_quota_settings(config::Reader& in, QuotaSettings& out) {
  in.section("Key/value store");
  in.boolean(out.kv_require_grant, "QUEEN_KV_REQUIRE_GRANT",
             "Reject tenants without a KV grant with 403. Defaults to QUEEN_TENANCY_HEADER.");
  const auto& read_rate =
      in.integer(out.kv_reads.per_second, "QUEEN_KV_READ_RATE", {1, 1'000'000'000, "calls/s"},
                 "KV read rate limit per tenant and node; excess requests get 429. The default tenant is "
                 "limited only if this or the burst is set.");
  const auto& read_burst = in.integer(out.kv_reads.burst, "QUEEN_KV_READ_BURST", {1, 1'000'000'000, "calls"},
                                      "Burst size for QUEEN_KV_READ_RATE.");
  out.kv_reads.limits_default_tenant = read_rate.is_set() || read_burst.is_set();

  const auto& write_rate =
      in.integer(out.kv_writes.per_second, "QUEEN_KV_WRITE_RATE", {1, 1'000'000'000, "calls/s"},
                 "Rate limit for KV writes and timer scheduling per tenant and node; excess requests get "
                 "429. The default tenant is limited only if this or the burst is set.");
  const auto& write_burst = in.integer(out.kv_writes.burst, "QUEEN_KV_WRITE_BURST",
                                       {1, 1'000'000'000, "calls"}, "Burst size for QUEEN_KV_WRITE_RATE.");
  out.kv_writes.limits_default_tenant = write_rate.is_set() || write_burst.is_set();

  in.integer(out.tenants_max, "QUEEN_KV_MAX_TENANTS", {1, 1'000'000'000, "tenants"},
             "Maximum tenants tracked by the rate limiter. Additional tenants get 503.");
  in.integer(out.kv_quota_hot_percent, "QUEEN_KV_QUOTA_HOT_PERCENT", {1, 100, "%"},
             "Percentage of its quota above which a tenant's usage is measured more often.");

  in.section("In-memory queues");
  in.boolean(out.ephemeral_require_grant, "QUEEN_EPHEMERAL_REQUIRE_GRANT",
             "Reject tenants without an in-memory queue grant with 403. Defaults to QUEEN_TENANCY_HEADER.");
  const auto& push_rate =
      in.integer(out.ephemeral_messages.per_second, "QUEEN_EPHEMERAL_RATE", {1, 1'000'000'000, "messages/s"},
                 "Push rate limit for in-memory queues per tenant and node; excess requests get 429. The "
                 "default tenant is limited only if this or the burst is set.");
  const auto& push_burst = in.integer(out.ephemeral_messages.burst, "QUEEN_EPHEMERAL_BURST",
                                      {1, 1'000'000'000, "messages"}, "Burst size for QUEEN_EPHEMERAL_RATE.");
  out.ephemeral_messages.limits_default_tenant = push_rate.is_set() || push_burst.is_set();
}

}  // namespace queen::broker
