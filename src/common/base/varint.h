// Unsigned LEB128: seven bits per byte, least significant first. The high bit means that more bytes follow.
#pragma once

#include <cstdint>

#include "base/bytes.h"

namespace queen {

inline constexpr std::size_t kVarintBytesMax = 10;

inline void append_varint(Bytes& to, std::uint64_t value) {
  for (; value >= 0x80; value >>= 7) to.push_back(static_cast<char>(value | 0x80));
  to.push_back(static_cast<char>(value));
}

// Fails the reader unless the encoding is the shortest one and fits in 64 bits.
inline std::uint64_t take_varint(ByteReader& from) {
  std::uint64_t value = 0;
  for (std::size_t i = 0; i < kVarintBytesMax; ++i) {
    const auto byte = from.le<std::uint8_t>();
    if (i + 1 == kVarintBytesMax && byte > 1) break;
    value |= std::uint64_t{byte & 0x7FU} << (7 * i);
    if ((byte & 0x80) != 0) continue;
    if (byte == 0 && i != 0) break;
    return value;
  }
  from.fail();
  return 0;
}

}  // namespace queen
