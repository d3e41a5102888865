// Which hosts a connector may name.
#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>

#include "base/strings.h"
#include "http_client/link_local.h"
#include "postgres/pq/network.h"

namespace queen::postgres {
namespace {

constexpr std::size_t kHostNameBytesMax = 253;

bool is_ipv6_address(std::string_view host) {
  in6_addr address{};
  return is_alphanumeric_or(host, ":.") && ::inet_pton(AF_INET6, std::string(host).c_str(), &address) == 1;
}

// This excludes what libpq would take as a socket (a leading `/` or `@`) or as a list (a comma).
bool is_name_or_address(std::string_view host) {
  if (host.empty() || host.size() > kHostNameBytesMax) return false;
  return is_alphanumeric_or(host, ".-_") || is_ipv6_address(host);
}

struct HostPattern {
  std::string host;
  std::uint16_t port = 0;  // 0 = every port

  bool matches(const ConnectionSettings& connection) const {
    if (port != 0 && port != connection.port) return false;
    const std::string name = lower_ascii(connection.host);
    return host.starts_with('*') ? name.ends_with(host.substr(1)) : name == host;
  }
};

std::optional<HostPattern> parse_host_pattern(std::string_view text) {
  if (is_ipv6_address(text)) return HostPattern{.host = lower_ascii(text)};

  std::uint16_t port = 0;
  if (const std::size_t colon = text.rfind(':'); colon != std::string_view::npos && !text.ends_with(']')) {
    port = to_number<std::uint16_t>(text.substr(colon + 1)).value_or(0);
    if (port == 0) return std::nullopt;
    text = text.substr(0, colon);
  }

  if (text.starts_with('[') && text.ends_with(']')) {
    text = text.substr(1, text.size() - 2);
    if (!is_ipv6_address(text)) return std::nullopt;
  } else if (text != "*") {
    const std::string_view name = text.starts_with("*.") ? text.substr(2) : text;
    if (!is_name_or_address(name) || is_ipv6_address(name)) return std::nullopt;
  }
  return HostPattern{.host = lower_ascii(text), .port = port};
}

}  // namespace

bool is_host_pattern(std::string_view pattern) {
  return parse_host_pattern(pattern).has_value();
}

std::optional<std::string> egress_refusal(const ConnectionSettings& connection, Reach reach,
                                          const NetworkSettings& settings) {
  if (!is_name_or_address(connection.host))
    return "connection.host must be one host name or IP address, and not a socket's path or a list";
  if (http_client::is_link_local_or_metadata(connection.host))
    return fmt::format("connection.host {} is a link-local address or that of a metadata service",
                       connection.host);
  if (reach == Reach::administrator) return std::nullopt;

  const bool listed = std::ranges::any_of(settings.tenant_hosts, [&](const std::string& text) {
    const auto pattern = parse_host_pattern(text);
    return pattern && pattern->matches(connection);
  });
  if (listed) return std::nullopt;
  return fmt::format(
      "tenants may not connect to {} port {}; ask the operator to add it to QUEEN_CONNECTORS_HOSTS",
      connection.host, connection.port);
}

}  // namespace queen::postgres
