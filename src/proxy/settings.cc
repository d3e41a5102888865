// The proxy's settings. After editing, run `queen --settings-markdown > docs/reference/configuration.md`.
#include "proxy/settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <ranges>

#include "auth/api_keys.h"
#include "auth/browser_policy.h"
#include "base/text.h"
#include "proxy/control/plans.h"
#include "proxy/directory/names.h"
#include "proxy/gateway/client_address.h"
#include "proxy/users/passwords.h"

namespace queen::proxy {
namespace {

using config::Kind;
using config::Row;

constexpr const char* kProxySection = "Embedded proxy";

constexpr std::array kSettingRows = {
    Row{"QUEEN_PROXY_EMBEDDED", Kind::boolean, "false", 0, 0, "", kProxySection,
        "Serve tenants through the proxy, with API keys, plans and metering."},
    Row{"QUEEN_PROXY_PORT", Kind::text, "", 0, 0, "", kProxySection,
        "Port of the proxy; PORT then serves the broker without it. If unset or equal to PORT, the proxy "
        "replaces the broker on PORT. 0 lets the system choose a separate port."},
    Row{"QUEEN_PROXY_ENFORCE", Kind::boolean, "false", 0, 0, "", kProxySection,
        "Reject requests over a plan's rates and counts. If false, they are logged and let through."},
    Row{"QUEEN_PROXY_TENANT_HEADER", Kind::boolean, "true", 0, 0, "", kProxySection,
        "Give each cluster its own broker tenant. If false, all clusters share the default tenant's data."},
    Row{"QUEEN_PROXY_CP_TOKEN", Kind::text, "", 0, 0, "", kProxySection,
        "Token for /api/cp/* and /metrics on the proxy's port. If unset, they respond with 404.", "", true},
    Row{"QUEEN_PROXY_INVAL_POLL_MS", Kind::integer, "1000", 100, 10'000, "ms", kProxySection,
        "Interval at which a node looks for changes made through other nodes, such as revoked keys."},
    Row{"QUEEN_PROXY_BOOTSTRAP_TENANT", Kind::text, "", 0, 0, "", kProxySection,
        "Slug of a tenant to create at startup if it does not exist, with a cluster of the same slug."},
    Row{"QUEEN_PROXY_BOOTSTRAP_PLAN", Kind::text, "dev", 0, 0, "", kProxySection,
        "Plan of the bootstrap tenant's cluster when it is created."},
    Row{"QUEEN_PROXY_BOOTSTRAP_EMAIL", Kind::text, "admin@localhost", 0, 0, "", kProxySection,
        "Email of the admin who is created with the bootstrap tenant."},
    Row{"QUEEN_PROXY_BOOTSTRAP_PASSWORD", Kind::text, "", 0, 0, "", kProxySection,
        "Initial password of that admin. If unset, the admin cannot log in.", "", true},
    Row{"QUEEN_PROXY_BOOTSTRAP_API_KEY", Kind::text, "", 0, 0, "", kProxySection,
        "API key with every scope to add to the bootstrap tenant's cluster. Must start with qk_.", "", true},
    Row{"QUEEN_PROXY_SHARED_HOSTS", Kind::text, "", 0, 0, "", kProxySection,
        "Host names or addresses, comma separated, on which the credential selects the cluster."},
    Row{"QUEEN_PROXY_DEFAULT_CLUSTER", Kind::text, "", 0, 0, "", kProxySection,
        "Cluster for requests whose Host names none."},
    Row{"QUEEN_EDGE_TRUSTED_PROXIES", Kind::text, "", 0, 0, "", kProxySection,
        "Addresses or networks (10.0.0.0/8), comma separated, whose X-Forwarded-For header is believed."},
    Row{"QUEEN_PROXY_MAX_BODY_BYTES", Kind::integer, "16777216", 1, 1LL << 32, "bytes", kProxySection,
        "Maximum size of a tenant's request body, also after decompression."},
    Row{"QUEEN_PROXY_MAX_BATCH_ITEMS", Kind::integer, "10000", 1, INT32_MAX, "messages", kProxySection,
        "Maximum messages in one request, if the plan sets no limit."},
    Row{"QUEEN_PROXY_CELL_MAX_PARKED", Kind::integer, "5000", 1, INT32_MAX, "pops", kProxySection,
        "Maximum long polls of all tenants on this node."},
    Row{"QUEEN_PROXY_STORAGE_REFRESH_MS", Kind::integer, "10000", 500, 3'600'000, "ms", kProxySection,
        "Interval at which storage and monthly quotas are evaluated."},
    Row{"QUEEN_PROXY_QUOTA_WARN_PERCENT", Kind::integer, "80", 1, 100, "%", kProxySection,
        "Share of the monthly quota at which a warning is logged."},
    Row{"QUEEN_PROXY_METER_FLUSH_MS", Kind::integer, "15000", 100, 3'600'000, "ms", kProxySection,
        "Interval at which usage is stored. A crash loses the usage since then."},
    Row{"QUEEN_PROXY_USAGE_KEEP_DAYS", Kind::integer, "7", 1, 7, "days", kProxySection,
        "Retention period for usage by minute, which is held in memory. Monthly totals are kept."},
    Row{"QUEEN_PROXY_SPOOL_DIR", Kind::text, "", 0, 0, "", kProxySection,
        "Directory for usage that cannot be stored at shutdown. Defaults to proxy-spool in the data "
        "directory."},
};

// Returns the non-empty elements of a comma-separated list, trimmed and in lower case.
std::vector<std::string> lower_case_list(std::string_view text) {
  std::vector<std::string> elements;
  for (const auto part : std::views::split(text, ',')) {
    std::string element = lower_ascii(trim({part.begin(), part.end()}));
    if (!element.empty()) elements.push_back(std::move(element));
  }
  return elements;
}

Result<std::optional<std::uint16_t>> read_port(const config::Values& values) {
  if (!values.is_set("QUEEN_PROXY_PORT")) return std::optional<std::uint16_t>();
  const std::string text = trim(values.text("QUEEN_PROXY_PORT"));
  std::uint16_t port = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), port);
  if (error != std::errc{} || end != text.data() + text.size())
    return Error{Errc::invalid, fmt::format("QUEEN_PROXY_PORT={} is not a number from 0 to 65535", text)};
  return port != 0 && port == values.integer("PORT") ? std::nullopt : std::optional(port);
}

Result<GatewaySettings> read_gateway(const config::Values& values) {
  GatewaySettings out;
  out.enforce = values.flag("QUEEN_PROXY_ENFORCE");
  for (const std::string& host : lower_case_list(values.text("QUEEN_PROXY_SHARED_HOSTS")))
    out.shared_hosts.push_back(auth::host_name_of(host));
  out.default_cluster = trim(values.text("QUEEN_PROXY_DEFAULT_CLUSTER"));
  for (const std::string& text : lower_case_list(values.text("QUEEN_EDGE_TRUSTED_PROXIES"))) {
    const auto network = parse_network(text);
    if (!network)
      return Error{Errc::invalid,
                   fmt::format("QUEEN_EDGE_TRUSTED_PROXIES: {} is not an IP address or a network", text)};
    out.trusted_proxies.push_back(*network);
  }
  out.body_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_PROXY_MAX_BODY_BYTES"));
  out.batch_items_max = values.integer("QUEEN_PROXY_MAX_BATCH_ITEMS");
  out.parked_pops_max = values.integer("QUEEN_PROXY_CELL_MAX_PARKED");
  out.storage_refresh_us = values.integer("QUEEN_PROXY_STORAGE_REFRESH_MS") * 1000;
  out.quota_warn_percent = values.integer("QUEEN_PROXY_QUOTA_WARN_PERCENT");
  return out;
}

Status check_bootstrap(const ControlSettings& settings) {
  const auto invalid = [](std::string_view suffix, std::string_view rule) {
    return Error{Errc::invalid, fmt::format("QUEEN_PROXY_BOOTSTRAP_{} must be {}", suffix, rule)};
  };
  const std::string& key = settings.bootstrap_api_key;
  if (settings.bootstrap_tenant.empty() && key.empty() && settings.bootstrap_password.empty()) return {};
  if (!is_slug(settings.bootstrap_tenant)) return invalid("TENANT", kSlugRule);
  if (std::ranges::count(initial_plans(), settings.bootstrap_plan, &Plan::code) == 0)
    return invalid("PLAN", "one of " + initial_plan_codes());
  if (!parse_email(settings.bootstrap_email)) return invalid("EMAIL", "an email address");
  if (!key.empty() && (!key.starts_with(auth::kApiKeyPrefix) || key == auth::kApiKeyPrefix))
    return invalid("API_KEY", "qk_ followed by random characters");
  if (settings.bootstrap_password.empty()) return {};
  return check_new_password("QUEEN_PROXY_BOOTSTRAP_PASSWORD", settings.bootstrap_password);
}

Result<ControlSettings> read_control(const config::Values& values) {
  ControlSettings out;
  out.token = trim(values.text("QUEEN_PROXY_CP_TOKEN"));
  out.cell_id = trim(values.text("QUEEN_CELL_ID"));
  out.poll_us = values.integer("QUEEN_PROXY_INVAL_POLL_MS") * 1000;
  out.bootstrap_tenant = trim(values.text("QUEEN_PROXY_BOOTSTRAP_TENANT"));
  out.bootstrap_plan = trim(values.text("QUEEN_PROXY_BOOTSTRAP_PLAN"));
  out.bootstrap_email = lower_ascii(trim(values.text("QUEEN_PROXY_BOOTSTRAP_EMAIL")));
  out.bootstrap_password = values.text("QUEEN_PROXY_BOOTSTRAP_PASSWORD");
  out.bootstrap_api_key = trim(values.text("QUEEN_PROXY_BOOTSTRAP_API_KEY"));
  if (auto status = check_bootstrap(out); !status) return std::move(status).error();
  return out;
}

UsageSettings read_usage(const config::Values& values) {
  UsageSettings out;
  out.flush_us = values.integer("QUEEN_PROXY_METER_FLUSH_MS") * 1000;
  out.keep_days = values.integer("QUEEN_PROXY_USAGE_KEEP_DAYS");
  out.spool_directory = values.is_set("QUEEN_PROXY_SPOOL_DIR")
                            ? values.text("QUEEN_PROXY_SPOOL_DIR")
                            : values.text("QUEEN_RAFT_DIR") + "/proxy-spool";
  return out;
}

}  // namespace

std::span<const config::Row> setting_rows() {
  return kSettingRows;
}

Result<std::optional<Settings>> read_settings(const config::Values& values) {
  if (!values.flag("QUEEN_PROXY_EMBEDDED")) return std::optional<Settings>();
  Settings out;
  auto port = read_port(values);
  if (!port) return std::move(port).error();
  out.port = *port;
  out.separate_tenants = values.flag("QUEEN_PROXY_TENANT_HEADER");
  auto gateway = read_gateway(values);
  if (!gateway) return std::move(gateway).error();
  out.gateway = std::move(*gateway);
  out.usage = read_usage(values);
  auto control = read_control(values);
  if (!control) return std::move(control).error();
  out.control = std::move(*control);
  auto users = read_user_settings(values);
  if (!users) return std::move(users).error();
  out.users = std::move(*users);
  return std::optional(std::move(out));
}

}  // namespace queen::proxy
