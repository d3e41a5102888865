#include "api/api.h"
#include "config/reader.h"

namespace queen::api {

ApiSettings read_settings(config::Reader& in, std::uint64_t memory_bytes) {
  using enum machine::Subscription::Mode;
  ApiSettings out;
  in.section("Server");
  in.integer(out.stmt_timeout_ms, "QUEEN_STMT_TIMEOUT_MS", {1, 60'000, "ms"},
             "Timeout for acks and other commands.");
  in.integer(out.default_timeout_ms, "POP_DEFAULT_TIMEOUT_MS", {1, INT64_MAX, "ms"},
             "Legacy alias of DEFAULT_TIMEOUT.");
  in.integer(out.default_timeout_ms, "DEFAULT_TIMEOUT", {1, INT64_MAX, "ms"},
             "Default timeout for long polls and pushes. Overrides POP_DEFAULT_TIMEOUT_MS.");
  in.choice(out.default_subscription, "DEFAULT_SUBSCRIPTION_MODE",
            {"a mode",
             {{"new", fresh}, {"new-only", fresh}, {"new_only", fresh}, {"newonly", fresh}, {"all", all}}},
            "Starting position of a consumer group whose first pop specifies no mode.");
  in.integer(out.partitions_listed_max, "QUEEN_DASH_SIZES_MAX", {1, 10'000'000, "partitions"},
             "Maximum partitions listed in a queue response or scanned to find the busiest ones.");
  in.text(out.cell_id, "QUEEN_CELL_ID",
          "Name reported as clusterId. Defaults to the id that was chosen when the cluster was founded.");
  in.boolean(out.tenancy_header, "QUEEN_TENANCY_HEADER",
             "Read the tenant from the x-queen-tenant header. Requires QUEEN_KV_TRUSTED_PROXY.");
  bool trusted_proxy = false;
  in.boolean(trusted_proxy, "QUEEN_KV_TRUSTED_PROXY",
             "Confirms that only a trusted proxy can reach this port and set the tenant header.");
  if (out.tenancy_header && !trusted_proxy)
    in.fail(
        "QUEEN_TENANCY_HEADER is on without QUEEN_KV_TRUSTED_PROXY: any client could impersonate any tenant");
  request::DefaultAccess fallback = request::DefaultAccess::role;
  in.choice(
      fallback, "QUEEN_ACCESS_DEFAULT",
      {"a default", {{"role", request::DefaultAccess::role}, {"nothing", request::DefaultAccess::nothing}}},
      "What a credential without grants may reach if its subject has never had a rule. Administrators "
      "keep their role.");
  out.rules = std::make_shared<request::AccessRules>(fallback);

  in.section("Key/value store");
  in.integer(out.kv_value_bytes_max, "QUEEN_KV_MAX_VALUE_BYTES", {1, 64LL << 20, "bytes"},
             "Maximum size of a value.");
  in.integer(out.kv_ops_max, "QUEEN_KV_MAX_OPS_PER_CALL", {1, 256, "operations"},
             "Maximum operations per KV request.");
  in.integer(out.kv_keys_max, "QUEEN_KV_MAX_KEYS_PER_CALL", {1, 4096, "keys"},
             "Maximum keys that one KV request may name or list.");

  in.section("Timers");
  in.integer(out.timers_horizon_s, "QUEEN_TIMERS_MAX_HORIZON_S", {0, 10'000'000'000, "s"},
             "How far in the future a timer may be scheduled.");
  in.integer(out.timers_ops_max, "QUEEN_TIMERS_MAX_OPS_PER_CALL", {1, 4096, "operations"},
             "Maximum operations per timer request.");
  in.integer(out.timers_payload_bytes_max, "QUEEN_TIMERS_MAX_PAYLOAD_BYTES", {1, 64LL << 20, "bytes"},
             "Maximum size of a timer payload after base64 decoding.");

  in.section("Cluster");
  in.integer(out.ephemeral_member_ttl_ms, "QUEEN_EPHEMERAL_MEMBER_TTL_MS", {200, 3'600'000, "ms"},
             "A node that has not responded for this long no longer owns partitions of in-memory queues.");

  out.ephemeral = ephemeral::read_settings(in, memory_bytes);
  out.quota.kv_require_grant = out.quota.ephemeral_require_grant = out.tenancy_header;
  broker::read_quota_settings(in, out.quota);
  return out;
}

}  // namespace queen::api
