// The lists by which an operator lets tenants reach hosts.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace queen::config {
class Reader;
struct Setting;
}  // namespace queen::config

namespace queen::connector {

// This excludes what libpq would take as a socket (a leading `/` or `@`) or as a list (a comma).
bool is_name_or_address(std::string_view host);

// A pattern is a name, an address, `*.` before a domain, or `*`. It may end in `:port`, and an IPv6 address
// is then in brackets. Without a port it matches every port.
bool is_host_pattern(std::string_view pattern);
bool lists_host(std::span<const std::string> patterns, std::string_view host, std::uint16_t port);
// Returns the patterns of a setting, which has commas between them, and rejects it if one is malformed.
std::vector<std::string> read_host_patterns(config::Reader& in, const config::Setting& setting);

}  // namespace queen::connector
