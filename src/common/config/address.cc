#include "config/address.h"

#include <algorithm>

#include "base/strings.h"

namespace queen::config {
namespace {

constexpr std::size_t kAddressBytesMax = 255;

}  // namespace

bool Address::is_loopback() const {
  const bool ipv4 = host.find_first_not_of("0123456789.") == std::string::npos;
  return host == "localhost" || host == "::1" || (ipv4 && host.starts_with("127."));
}

std::optional<Address> parse_address(std::string_view text) {
  const std::size_t colon = text.rfind(':');
  if (colon == std::string_view::npos || text.size() > kAddressBytesMax) return std::nullopt;
  std::string_view host = text.substr(0, colon);
  const bool bracketed = host.starts_with('[') && host.ends_with(']');
  if (bracketed) host = host.substr(1, host.size() - 2);
  if (host.empty() || !is_alphanumeric_or(host, bracketed ? ":.%" : ".-_")) return std::nullopt;
  const std::uint16_t port = to_number<std::uint16_t>(text.substr(colon + 1)).value_or(0);
  if (port == 0) return std::nullopt;
  return Address{std::string(host), port};
}

}  // namespace queen::config
