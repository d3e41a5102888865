#include "connector/model/host_patterns.h"

#include <arpa/inet.h>

#include <algorithm>
#include <optional>

#include "base/strings.h"
#include "config/reader.h"

namespace queen::connector {
namespace {

constexpr std::size_t kHostNameBytesMax = 253;

bool is_ipv6_address(std::string_view host) {
  in6_addr address{};
  return is_alphanumeric_or(host, ":.") && ::inet_pton(AF_INET6, std::string(host).c_str(), &address) == 1;
}

struct HostPattern {
  std::string host;
  std::uint16_t port = 0;  // 0 = every port

  bool matches(std::string_view wanted, std::uint16_t wanted_port) const {
    if (port != 0 && port != wanted_port) return false;
    const std::string name = lower_ascii(wanted);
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

bool is_name_or_address(std::string_view host) {
  if (host.empty() || host.size() > kHostNameBytesMax) return false;
  return is_alphanumeric_or(host, ".-_") || is_ipv6_address(host);
}

bool is_host_pattern(std::string_view pattern) {
  return parse_host_pattern(pattern).has_value();
}

bool lists_host(std::span<const std::string> patterns, std::string_view host, std::uint16_t port) {
  return std::ranges::any_of(patterns, [&](const std::string& text) {
    const auto pattern = parse_host_pattern(text);
    return pattern && pattern->matches(host, port);
  });
}

std::vector<std::string> read_host_patterns(config::Reader& in, const config::Setting& setting) {
  std::vector<std::string> patterns = config::list_items(setting.value);
  for (const std::string& pattern : patterns)
    if (!is_host_pattern(pattern))
      in.reject(setting, "has {}, which is not a name, an address, *.domain or *, with an optional :port",
                pattern);
  return patterns;
}

}  // namespace queen::connector
