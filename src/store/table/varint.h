// Varint encodings for rows: signed numbers (zigzag: 0, -1, 1, -2, ...), deltas and length-prefixed bytes.
#pragma once

#include "base/varint.h"

namespace queen::store::detail {

inline std::uint64_t zigzag_encode(std::int64_t value) {
  return static_cast<std::uint64_t>(value) << 1 ^ static_cast<std::uint64_t>(value >> 63);
}
inline std::int64_t zigzag_decode(std::uint64_t value) {
  return static_cast<std::int64_t>(value >> 1 ^ (~(value & 1) + 1));
}

// Appends `value - from`. The subtraction wraps, so any pair of values round-trips.
inline void append_delta(Bytes& to, std::int64_t value, std::int64_t from) {
  append_varint(to, zigzag_encode(static_cast<std::int64_t>(static_cast<std::uint64_t>(value) -
                                                            static_cast<std::uint64_t>(from))));
}
inline std::int64_t read_delta(ByteReader& reader, std::int64_t from) {
  const std::int64_t distance = zigzag_decode(take_varint(reader));
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(from) + static_cast<std::uint64_t>(distance));
}

inline void append_length_prefixed(Bytes& to, BytesView value) {
  append_varint(to, value.size());
  to.append(value);
}
inline BytesView read_length_prefixed(ByteReader& reader) {
  return reader.take(take_varint(reader));
}

}  // namespace queen::store::detail
