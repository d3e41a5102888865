// DELTA_BINARY_PACKED encoding of 64-bit integers, in blocks of 128 deltas with 4 miniblocks each
// (docs/formats/lake.md, "Parquet").
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::lake {

// `values` must not be empty. The last miniblock is zero-padded, and unused miniblocks have width 0.
void append_delta_binary(Bytes& to, std::span<const std::int64_t> values);

// Decodes exactly `count` values and rejects trailing bytes. The caller must bound `count`. Errors: corrupt.
Result<std::vector<std::int64_t>> read_delta_binary(BytesView bytes, std::uint32_t count);

}  // namespace queen::lake
