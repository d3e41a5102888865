// XXH3 as used by the on-disk formats. 128-bit hashes are in canonical (big-endian) form.
// See https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md
#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <cstring>
#include <string_view>

namespace queen {

std::uint64_t xxh3_64(std::string_view bytes, std::uint64_t seed = 0);

struct Hash128 {
  std::array<std::uint8_t, 16> canonical{};
  auto operator<=>(const Hash128&) const = default;
  // The first 8 bytes as a number, for hash tables.
  std::uint64_t prefix() const {
    std::uint64_t value = 0;
    std::memcpy(&value, canonical.data(), sizeof value);
    return value;
  }
  std::string_view view() const {
    return {reinterpret_cast<const char*>(canonical.data()), canonical.size()};
  }
};

Hash128 xxh3_128(std::string_view bytes);

}  // namespace queen
