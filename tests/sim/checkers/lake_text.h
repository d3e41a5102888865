// Decodes a JSONL or Parquet object into JSON lines for the lake oracle.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::sim {

// One line and the fields that identify its record.
struct LakeLine {
  std::string text;  // without its line end
  std::string partition;
  std::uint64_t offset = 0;
  std::int64_t ts = 0;  // µs
};

// The extension of `key` selects the format. Errors: invalid (unknown extension), corrupt.
Result<std::vector<LakeLine>> lines_of(std::string_view key, BytesView object);

}  // namespace queen::sim
