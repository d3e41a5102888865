#include "app/exposure.h"

#include "config/address.h"

namespace queen::app {
namespace {

bool listens_beyond_loopback(const NodeSettings& node) {
  return !config::Address{node.http.bind_address}.is_loopback();
}

bool authenticates_clients(const NodeSettings& node) {
  return node.security.jwt || node.proxy;
}

bool broker_port_is_open(const NodeSettings& node) {
  const bool replaced_by_proxy = node.proxy && !node.proxy->port;
  return listens_beyond_loopback(node) && !node.security.jwt && !replaced_by_proxy;
}

bool kafka_port_is_open(const NodeSettings& node) {
  return node.kafka && listens_beyond_loopback(node) && !authenticates_clients(node);
}

bool peer_port_is_open(const NodeSettings& node) {
  if (!node.transport || !node.transport->token.empty() || node.transport->tls) return false;
  const auto address = config::parse_address(node.transport->listen);
  return address && !address->is_loopback();
}

// queenctl also reads the control plane's token, so a shell may have that for another node.
bool is_proxy_credential(const config::Setting& setting) {
  return setting.is_secret() && setting.name.starts_with("QUEEN_PROXY_") &&
         setting.name != "QUEEN_PROXY_CP_TOKEN";
}

// Finds the settings of a kind of authentication that has not been turned on.
void check_ignored_settings(config::Reader& in, const NodeSettings& node) {
  const bool proxy_is_undecided = !in["QUEEN_PROXY_EMBEDDED"].is_set();
  for (const config::Setting& setting : in.settings()) {
    if (setting.used || setting.origin == config::Origin::unset) continue;
    const auto refuse_without = [&](std::string_view missing) {
      in.unsafe(setting,
                fmt::format("is ignored: set {}, or JWT_ENABLED=false to start without tokens", missing));
    };
    if (setting.name.starts_with("JWT_")) refuse_without("JWT_ENABLED=true");
    if (setting.name.starts_with("QUEEN_OIDC_") && !node.proxy) refuse_without("QUEEN_OIDC_ISSUER");
    if (is_proxy_credential(setting) && proxy_is_undecided) refuse_without("QUEEN_PROXY_EMBEDDED=true");
  }
}

void check_port_beside_proxy(config::Reader& in, const NodeSettings& node) {
  if (!node.proxy || !broker_port_is_open(node)) return;
  in.unsafe(in["QUEEN_PROXY_PORT"],
            fmt::format("leaves PORT open on {}, where anyone bypasses the proxy: set JWT_ENABLED=true, or "
                        "unset QUEEN_PROXY_PORT, or set JWT_ENABLED=false if no tenant can reach PORT",
                        node.http.bind_address));
}

void check_access_default(config::Reader& in, const NodeSettings& node) {
  if (node.api.rules->fallback() != request::DefaultAccess::nothing || authenticates_clients(node)) return;
  const config::Setting& setting = in["QUEEN_ACCESS_DEFAULT"];
  if (in["JWT_ENABLED"].is_set()) return in.warn(setting, "JWT_ENABLED is off, so it restricts nobody");
  in.unsafe(setting,
            "restricts nobody, because no credential is required: set JWT_ENABLED=true or "
            "QUEEN_PROXY_EMBEDDED=true, or JWT_ENABLED=false for an open node");
}

void check_peer_port(config::Reader& in, const NodeSettings& node) {
  if (!authenticates_clients(node) || !peer_port_is_open(node)) return;
  in.unsafe(in["QUEEN_RAFT_TOKEN"],
            fmt::format("is not set, so anyone who reaches the peer port {} can read and change all data "
                        "without a credential: set it, or QUEEN_RAFT_TLS_CERT, on every node",
                        node.transport->listen));
}

}  // namespace

std::vector<std::string> open_ports(const NodeSettings& node) {
  std::vector<std::string> out;
  const auto add = [&out](std::string_view port, std::string_view address) {
    out.push_back(fmt::format("the {} port listens on {} without authentication", port, address));
  };
  if (broker_port_is_open(node)) add("HTTP", node.http.bind_address);
  if (kafka_port_is_open(node)) add("Kafka", node.http.bind_address);
  if (peer_port_is_open(node)) add("peer", node.transport->listen);
  return out;
}

void refuse_unsafe_settings(config::Reader& in, const NodeSettings& node) {
  in.section("Security");
  bool allowed = false;
  in.boolean(allowed, "QUEEN_ALLOW_UNSAFE_SETTINGS",
             "Start, with a warning, although a secret is too short or a setting leaves a way around "
             "authentication. For upgrading a cluster whose token can change only on all nodes at once.");

  // Otherwise the broker's port is protected, or the operator has chosen to leave it open.
  if (!in["JWT_ENABLED"].is_set()) {
    check_ignored_settings(in, node);
    check_port_beside_proxy(in, node);
  }
  check_access_default(in, node);
  check_peer_port(in, node);
  if (allowed) return;

  for (const config::Warning& warning : in.warnings())
    if (warning.unsafe) in.fail("{} {}", warning.name, warning.text);
}

}  // namespace queen::app
