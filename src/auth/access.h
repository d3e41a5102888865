// Access levels of routes, and the roles that pass them.
#pragma once

#include <cstdint>

namespace queen::auth {

// Levels are not ordered: `write_only` does not include `read_only`.
enum class Access : std::uint8_t { open, read_only, write_only, read_write, admin };

struct Roles {
  bool read_only = false, write_only = false, read_write = false, admin = false;

  constexpr bool allow(Access level) const {
    if (level == Access::open || admin) return true;
    if (level == Access::admin) return false;
    return read_write || (level == Access::read_only && read_only) ||
           (level == Access::write_only && write_only);
  }
};

}  // namespace queen::auth
