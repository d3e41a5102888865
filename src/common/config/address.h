// Network addresses of the form `host:port`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace queen::config {

struct Address {
  std::string host;  // a name or an IP address, without brackets
  std::uint16_t port = 0;

  bool is_loopback() const;
};

// Accepts `name:port`, `IPv4:port` and `[IPv6]:port`, of at most 255 bytes, with a port from 1 to 65535. The
// name is not resolved.
std::optional<Address> parse_address(std::string_view text);

}  // namespace queen::config
