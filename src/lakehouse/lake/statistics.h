// What an Iceberg manifest says about a Parquet object, computed from the object's footer.
// Source: https://iceberg.apache.org/spec/, "Data File Fields" and "Binary single-value serialization".
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/columns.h"

namespace queen::lake {

// String bounds are truncated to this size, at a character boundary.
inline constexpr std::size_t kBoundBytesMax = 64;
// Of the inferred columns, only this many leaves have statistics: the shallowest.
inline constexpr std::size_t kInferredStatisticsMax = 64;

struct ColumnStatistics {
  int field_id = 0;
  std::int64_t stored_bytes = 0;  // compressed, with page headers
  std::int64_t value_count = 0;   // including NULLs
  std::int64_t null_count = 0;
  // Inclusive, in Iceberg's serialization; never NaN. Unset if unknown, if a value is NaN or if all
  // values are NULL. `offset` and `ts` (int64, little-endian) have bounds whenever the object has records.
  std::optional<Bytes> lower_bound, upper_bound;

  bool operator==(const ColumnStatistics&) const = default;
};

struct ObjectStatistics {
  std::int64_t record_count = 0;
  std::vector<ColumnStatistics>
      columns;            // by ascending field id, from 1; without the leaves in lists and maps
  Columns typed_columns;  // the columns that the object was written with

  bool operator==(const ObjectStatistics&) const = default;
};

// `tail` is an untrusted Parquet object, or any suffix of it that holds the footer.
// Thread-safe. Errors: corrupt (the footer is damaged or incomplete, or Queen did not write it).
Result<ObjectStatistics> read_statistics(BytesView tail);

// Returns the size of the shortest suffix that read_statistics() accepts, given at least the last 8 bytes.
// Errors: corrupt (not Parquet).
Result<std::size_t> footer_bytes(BytesView tail);

}  // namespace queen::lake
