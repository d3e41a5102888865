// Operator routes: switches that pause KV, timers and ephemeral queues, and tenant quotas.
#pragma once

#include <string>
#include <string_view>

#include "api/common/context.h"
#include "store/schema/rows.h"

namespace queen::api {

// A change to one switch. Turning a switch on deletes its flag.
struct SwitchSetting {
  std::string_view name;
  bool on = true;
};
// On failure, the parsers in this file return a message for operator_error().
tl::expected<std::vector<SwitchSetting>, std::string> parse_kv_timers(std::string_view body);
tl::expected<std::vector<SwitchSetting>, std::string> parse_ephemeral_switch(std::string_view body);
std::string render_kv_timers(const broker::TenantLimiter::Snapshot& status);

struct QuotaRequest {
  store::QuotaKind kind = store::QuotaKind::kv;
  std::string tenant;
  store::QuotaRow row;
};
// `tenant` is used if the body does not specify one.
tl::expected<QuotaRequest, std::string> parse_quota(std::string_view body, std::string_view tenant);
std::string render_quota(const QuotaRequest& quota);
// Returns a 400 response with the body `{"error":what}`.
http::Response operator_error(std::string_view what);

void handle_kv_timers(const SharedContext& context, Inbound inbound);
void handle_kv_timers_switch(const SharedContext& context, Inbound inbound);
void handle_get_ephemeral_switch(const SharedContext& context, Inbound inbound);
void handle_ephemeral_switch(const SharedContext& context, Inbound inbound);
void handle_quota(const SharedContext& context, Inbound inbound);

// Refreshes tenant usage counts now and every TenantLimiter::kTickUs, until `context` is destroyed.
void start_usage_refresh(const SharedContext& context);

}  // namespace queen::api
