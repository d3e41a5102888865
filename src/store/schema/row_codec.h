// Field encodings for rows. Integers are fixed-width little-endian, a bool is one byte, strings and lists
// have a u32 length prefix, and an optional has a presence byte. The writer and reader have the same
// interface, so one field list can drive both.
#pragma once

#include <optional>
#include <string>
#include <type_traits>
#include <vector>

#include "base/bytes.h"
#include "base/hash.h"
#include "base/ids.h"
#include "base/result.h"

namespace queen::store::detail {

inline Error undecodable_row(std::string_view row) {
  return {Errc::corrupt, "cannot decode store row as " + std::string(row)};
}

class RowWriter {
 public:
  explicit RowWriter(std::uint8_t version) {
    bytes_.reserve(kUsualBytes);
    bytes_.push_back(static_cast<char>(version));
  }

  template <class... T>
  void fields(const T&... values) {
    (put(values), ...);
  }
  Bytes bytes() { return std::move(bytes_); }

 private:
  static constexpr std::size_t kUsualBytes = 190;  // fits a cursor with a lease

  void put(bool value) { bytes_.push_back(value ? '\1' : '\0'); }
  template <class T>
    requires(std::is_integral_v<T> && !std::is_same_v<T, bool>)
  void put(T value) {
    append_le(bytes_, value);
  }
  void put(const std::string& value) { append_sized32(bytes_, value); }
  void put(const Uuid& value) { bytes_.append(value.view()); }
  void put(const Hash128& value) { bytes_.append(value.view()); }
  void put(Pid value) { append_le(bytes_, value.value); }
  template <class T>
  void put(const std::optional<T>& value) {
    put(value.has_value());
    if (value) put(*value);
  }
  template <class T>
  void put(const std::vector<T>& values) {
    append_le(bytes_, static_cast<std::uint32_t>(values.size()));
    for (const T& value : values) put(value);
  }
  Bytes bytes_;
};

class RowReader {
 public:
  explicit RowReader(BytesView bytes) : reader_(bytes), version_(reader_.le<std::uint8_t>()) {}

  std::uint8_t version() const { return version_; }
  template <class... T>
  void fields(T&... values) {
    (take(values), ...);
  }
  void fail() { reader_.fail(); }
  bool done() const { return reader_.done(); }

 private:
  void take(bool& value) { value = reader_.boolean(); }
  template <class T>
    requires(std::is_integral_v<T> && !std::is_same_v<T, bool>)
  void take(T& value) {
    value = reader_.le<T>();
  }
  void take(std::string& value) { value.assign(reader_.sized32()); }
  void take(Uuid& value) { value.bytes = reader_.array<16>(); }
  void take(Hash128& value) { value.canonical = reader_.array<16>(); }
  void take(Pid& value) { value.value = reader_.le<std::uint64_t>(); }
  template <class T>
  void take(std::optional<T>& value) {
    value.reset();
    if (reader_.boolean()) take(value.emplace());
  }
  // Grows incrementally, so that the input size bounds the allocation.
  void take(std::vector<std::string>& values) {
    const std::size_t count = reader_.le<std::uint32_t>();
    values.clear();
    for (std::size_t i = 0; i < count && reader_.ok(); ++i) take(values.emplace_back());
  }
  // An encoded item takes at least sizeof(T) bytes, so an impossible count is rejected before allocating.
  template <class T>
  void take(std::vector<T>& values) {
    const std::size_t count = reader_.le<std::uint32_t>();
    values.clear();
    if (count > reader_.left() / sizeof(T)) {
      reader_.fail();
      return;
    }
    values.resize(count);
    for (T& value : values) take(value);
  }
  ByteReader reader_;
  std::uint8_t version_;
};

}  // namespace queen::store::detail
