// Varint encodings for rows: signed numbers (zigzag: 0, -1, 1, -2, ...), deltas and length-prefixed bytes.
#pragma once

#include "base/varint.h"

namespace queen::store::detail {

inline std::uint64_t fold(std::int64_t value) {
  return static_cast<std::uint64_t>(value) << 1 ^ static_cast<std::uint64_t>(value >> 63);
}
inline std::int64_t unfold(std::uint64_t value) {
  return static_cast<std::int64_t>(value >> 1 ^ (~(value & 1) + 1));
}

// `value` as its distance from a number that stands before it. Any two numbers have one.
inline void append_distance(Bytes& to, std::int64_t value, std::int64_t from) {
  append_varint(to, fold(static_cast<std::int64_t>(static_cast<std::uint64_t>(value) -
                                                   static_cast<std::uint64_t>(from))));
}
inline std::int64_t take_distance(ByteReader& reader, std::int64_t from) {
  const std::int64_t distance = unfold(take_varint(reader));
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(from) + static_cast<std::uint64_t>(distance));
}

inline void append_short(Bytes& to, BytesView value) {
  append_varint(to, value.size());
  to.append(value);
}
inline BytesView take_short(ByteReader& reader) {
  return reader.take(take_varint(reader));
}

}  // namespace queen::store::detail
