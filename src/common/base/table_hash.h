// The hash function for in-memory tables whose keys come from clients. It is keyed with a secret drawn once
// per process, so a client cannot precompute keys that collide (Crosby and Wallach, "Denial of Service via
// Algorithmic Complexity Attacks", 2003). Never store a value, or let a result depend on a table's order.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/hash.h"

namespace queen {

// Thread-safe.
std::uint64_t table_hash(std::string_view key);

// For a key of two parts.
inline std::uint64_t table_hash(std::string_view first, std::string_view second) {
  return 31 * table_hash(first) + table_hash(second);
}

struct TableHash {
  using is_transparent = void;
  std::size_t operator()(std::string_view key) const { return table_hash(key); }
  std::size_t operator()(const Hash128& key) const { return table_hash(key.view()); }
};

}  // namespace queen
