// Validates the names in the directory.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace queen::proxy {

// A DNS label in lower case (RFC 1123, section 2.1).
bool is_slug(std::string_view text);
inline constexpr std::string_view kSlugRule =
    "1 to 63 characters of a-z, 0-9 and -, not starting or ending with -";

// Returns the address in lower case. It must be `local@domain`, at most 254 bytes of printable ASCII without
// spaces (RFC 5321, section 4.5.3.1).
std::optional<std::string> parse_email(std::string_view text);

}  // namespace queen::proxy
