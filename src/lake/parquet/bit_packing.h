// Packs fixed-width integers least significant bit first, as Parquet requires.
#pragma once

#include <cstdint>
#include <span>

#include "base/bytes.h"

namespace queen::lake {

// Appends values.size() * width / 8 bytes. Requires a multiple of 8 values that fit in `width` (0 to 64)
// bits.
void append_packed(Bytes& to, std::span<const std::uint64_t> values, unsigned width);
// The inverse: `packed` has values.size() * width / 8 bytes.
void unpack(BytesView packed, unsigned width, std::span<std::uint64_t> values);

}  // namespace queen::lake
