// Decimals as unscaled integers: 12.50 with a scale of 2 is 1250. Their representations are those of
// https://iceberg.apache.org/spec/#parquet.
#pragma once

#include <optional>
#include <string_view>

#include "base/bytes.h"

namespace queen::lake {

__extension__ using Int128 = __int128;

// The largest precisions that are stored as INT32 and INT64. Larger ones are fixed-length byte arrays.
inline constexpr int kInt32DigitsMax = 9;
inline constexpr int kInt64DigitsMax = 18;

// Returns the fewest bytes that hold `precision` digits and a sign.
constexpr int decimal_bytes(int precision) {
  constexpr int kMillibitsPerDigit = 3322;  // log2(10)
  return (precision * kMillibitsPerDigit / 1000 + 1) / 8 + 1;
}

// Converts a JSON number of any length. Returns nullopt if that would need rounding or more than
// `precision` (at most 38) digits.
std::optional<Int128> unscaled_of(std::string_view number, int precision, int scale);

// Big-endian two's complement, of 1 to 16 bytes.
Bytes to_big_endian(Int128 value, int bytes);
Bytes to_shortest_big_endian(Int128 value);
Int128 from_big_endian(BytesView bytes);

}  // namespace queen::lake
