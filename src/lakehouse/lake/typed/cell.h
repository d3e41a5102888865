// One value of one column, in Parquet's physical representation.
#pragma once

#include <cstdint>
#include <variant>

#include "base/bytes.h"

namespace queen::lake {

// The first alternative is NULL. BytesView borrows a string or a fixed-length decimal.
using Cell = std::variant<std::monostate, bool, std::int32_t, std::int64_t, double, BytesView>;

inline bool is_null(const Cell& cell) {
  return std::holds_alternative<std::monostate>(cell);
}

}  // namespace queen::lake
