// The two encodings of Parquet's pages that take most of a splice's time, for whole arrays. libparquet's
// encoders take one value at a time, and need several times as long. Its decoders read the results, as
// tests/page_encodings_test.cc checks.
#pragma once

#include <cstdint>
#include <span>

#include "base/bytes.h"

namespace queen::lake {

// Appends `values`, which are not negative and have at most `bits` bits, as RLE and bit-packed runs.
void append_runs(Bytes& page, std::span<const std::int16_t> values, int bits);
void append_runs(Bytes& page, std::span<const std::int32_t> values, int bits);

// Appends `values` as DELTA_BINARY_PACKED.
void append_deltas(Bytes& page, std::span<const std::int32_t> values);
void append_deltas(Bytes& page, std::span<const std::int64_t> values);

}  // namespace queen::lake
