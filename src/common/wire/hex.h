// Bytes as a JSON string of hexadecimal digits.
#pragma once

#include "wire/scalars.h"

namespace queen::wire {

struct Hex : std::string {
  static constexpr std::string_view kSchema = R"("type":"string")";
  static constexpr std::string_view kExpected = "hexadecimal text";
  Hex(std::string bytes = {}) : std::string(std::move(bytes)) {}  // NOLINT: implicit by design
  bool read(const JsonValue& json) {
    const auto text = string_of(json);
    auto bytes = text ? hex_decode(*text) : std::nullopt;
    if (bytes) swap(*bytes);
    return bytes.has_value();
  }
  void write(JsonWriter& out) const { out.text(hex_lower(*this)); }
};

}  // namespace queen::wire
