#include "config/address.h"

#include <algorithm>
#include <cctype>
#include <charconv>

namespace queen::config {
namespace {

constexpr std::size_t kAddressBytesMax = 255;

bool has_only(std::string_view host, std::string_view punctuation) {
  return std::ranges::all_of(host, [punctuation](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || punctuation.find(c) != std::string_view::npos;
  });
}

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
  if (host.empty() || !has_only(host, bracketed ? ":.%" : ".-_")) return std::nullopt;
  Address out{std::string(host), 0};
  const char* end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data() + colon + 1, end, out.port);
  if (parsed.ec != std::errc{} || parsed.ptr != end || out.port == 0) return std::nullopt;
  return out;
}

std::optional<std::string> add_to_port(std::string_view address, std::size_t offset) {
  const auto parsed = parse_address(address);
  if (!parsed || parsed->port + offset > UINT16_MAX) return std::nullopt;
  if (offset == 0) return std::string(address);
  return std::string(address.substr(0, address.rfind(':') + 1)) + std::to_string(parsed->port + offset);
}

}  // namespace queen::config
