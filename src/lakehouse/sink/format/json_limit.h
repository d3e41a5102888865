// Bounds the memory for parsing JSON from a bucket. Its size alone does not: `[0,0,…]` takes 15 times as
// much.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/result.h"

namespace queen::sink {

// The text, the parser's copy and its unescaped strings. Longer text than a third of the limit never passes.
inline constexpr std::uint64_t kJsonCopies = 3;

// Estimates the memory for parsing `json`, without allocating. Errors: corrupt (above `memory_bytes_max`).
Status check_json_limit(std::string_view json, std::uint64_t memory_bytes_max);

}  // namespace queen::sink
