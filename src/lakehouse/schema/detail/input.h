// The primitives that the encodings of Avro and Protobuf share. Each consumes from the front of `in`, and
// returns false if that is too short.
#pragma once

#include <cstdint>
#include <string_view>

namespace queen::schema {

// Unlike base/varint.h, accepts padded encodings, which both formats allow.
inline bool read_varint(std::string_view& in, std::uint64_t& value) {
  value = 0;
  for (int shift = 0; shift < 64 && !in.empty(); shift += 7) {
    const auto byte = static_cast<std::uint8_t>(in[0]);
    in.remove_prefix(1);
    value |= std::uint64_t{byte & 0x7FU} << shift;
    if (byte < 0x80) return true;
  }
  return false;
}

constexpr std::int64_t unzigzag(std::uint64_t value) {
  return static_cast<std::int64_t>((value >> 1) ^ -(value & 1));
}

inline bool read_zigzag(std::string_view& in, std::int64_t& value) {
  std::uint64_t encoded = 0;
  const bool ok = read_varint(in, encoded);
  value = unzigzag(encoded);
  return ok;
}

inline bool read_bytes(std::string_view& in, std::uint64_t size, std::string_view& bytes) {
  if (size > in.size()) return false;
  bytes = in.substr(0, size);
  in.remove_prefix(size);
  return true;
}

// Little-endian, of at most eight bytes.
inline bool read_fixed(std::string_view& in, std::size_t size, std::uint64_t& value) {
  std::string_view bytes;
  if (!read_bytes(in, size, bytes)) return false;
  for (value = 0; size > 0; --size) value = value << 8 | static_cast<std::uint8_t>(bytes[size - 1]);
  return true;
}

}  // namespace queen::schema
