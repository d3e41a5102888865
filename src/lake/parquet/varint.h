// ULEB128 and zigzag integers, as used by Parquet encodings.
#pragma once

#include <cstdint>

#include "base/bytes.h"
#include "base/varint.h"

namespace queen::lake {

// Maps 0, -1, 1, -2, ... to 0, 1, 2, 3, ...
inline std::uint64_t zigzag(std::uint64_t two_complement) {
  return (two_complement << 1) ^ (0 - (two_complement >> 63));
}
inline std::uint64_t unzigzag(std::uint64_t value) {
  return (value >> 1) ^ (0 - (value & 1));
}

// Marks the reader as failed if the encoding is longer than ten bytes.
inline std::uint64_t read_varint(ByteReader& from) {
  constexpr unsigned kShiftMax = 63;
  std::uint64_t value = 0;
  for (unsigned shift = 0; shift <= kShiftMax; shift += 7) {
    const auto byte = from.le<std::uint8_t>();
    value |= std::uint64_t{byte & 0x7FU} << shift;
    if (byte < 0x80) return value;
  }
  from.fail();
  return 0;
}

}  // namespace queen::lake
