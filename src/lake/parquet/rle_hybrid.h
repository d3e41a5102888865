// Parquet's RLE/bit-packing hybrid encoding, used for dictionary indices and definition levels.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::lake {

struct Run {
  std::uint32_t value = 0;
  std::uint32_t count = 0;
};

// Returns the bits needed for `value_max`, at least 1.
unsigned width_of(std::uint32_t value_max);

// Run-length encodes 8 or more equal values and bit-packs the rest in groups of 8. A partial group is filled
// from the following run, or with zeros at the end.
void append_hybrid(Bytes& to, std::span<const Run> runs, unsigned width);

// Decodes exactly `count` values of `width` (1 to 32) bits and rejects trailing bytes. The caller must bound
// `count`. Errors: corrupt.
Result<std::vector<std::uint32_t>> read_hybrid(BytesView bytes, unsigned width, std::uint32_t count);

}  // namespace queen::lake
