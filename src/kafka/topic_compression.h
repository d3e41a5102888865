// The topic config `compression.type`.
#pragma once

#include <algorithm>
#include <array>

#include "kafka/protocol/record_batch.h"
#include "machine/model/topic.h"

namespace queen::kafka {

// Returns the compression of the batches that the broker builds, or nullopt for `producer`: it then keeps
// the producers' batches where it can, and compresses nothing.
inline std::optional<Compression> compression_of(const machine::Topic& topic) {
  constexpr std::array<std::string_view, 5> kNames{"uncompressed", "gzip", "snappy", "lz4", "zstd"};
  const auto named = std::ranges::find(kNames, topic.config("compression.type").value_or(""));
  if (named == kNames.end()) return std::nullopt;
  return static_cast<Compression>(named - kNames.begin());
}

}  // namespace queen::kafka
