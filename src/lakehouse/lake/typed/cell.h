// One value of one column, in Parquet's physical representation.
#pragma once

#include <cmath>
#include <cstdint>
#include <variant>

#include "base/bytes.h"

namespace queen::lake {

// The first alternative is NULL. BytesView borrows a string or a fixed-length decimal.
using Cell = std::variant<std::monostate, bool, std::int32_t, std::int64_t, float, double, BytesView>;

inline bool is_null(const Cell& cell) {
  return std::holds_alternative<std::monostate>(cell);
}

inline bool is_nan(const Cell& cell) {
  if (const auto* narrow = std::get_if<float>(&cell)) return std::isnan(*narrow);
  const auto* wide = std::get_if<double>(&cell);
  return wide != nullptr && std::isnan(*wide);
}

// A value or a NULL at its place in a row. The levels say how much of the path to the leaf is present, and in
// which list a new element begins (https://parquet.apache.org/docs/file-format/nestedencoding/).
struct LeafCell {
  std::uint32_t leaf = 0;  // the position among the object's Parquet columns
  std::int16_t definition = 0, repetition = 0;
  Cell value = {};
};

}  // namespace queen::lake
