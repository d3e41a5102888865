// A checkpoint stores the read positions after a window, so that the next owner need not read from the start.
// Losing one only causes more of the log to be reread, unless records have expired (see LossCheck).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"

namespace queen::sink {

inline constexpr std::uint64_t kCheckpointBytesMax = 512ULL << 20;  // limit on the decompressed size
inline constexpr std::string_view kCheckpointContentType = "application/zstd";

struct CheckpointPosition {
  std::string partition;
  std::uint64_t offset = 0;  // first offset of the next window
  std::optional<Uuid> id;    // the partition incarnation, if known
  bool operator==(const CheckpointPosition&) const = default;
};
struct Checkpoint {
  std::uint64_t k = 0;
  std::int64_t t_end = 0;  // µs
  std::vector<CheckpointPosition> positions;
  bool operator==(const Checkpoint&) const = default;
};

// Returns one zstd frame. Positions are sorted by name, so the output is independent of their order.
Bytes encode_checkpoint(Checkpoint checkpoint);
// Errors: corrupt, also if the decompressed size exceeds `bytes_max` or parsing would take more than
// `memory_bytes_max`.
Result<Checkpoint> decode_checkpoint(BytesView object, std::uint64_t bytes_max = kCheckpointBytesMax,
                                     std::uint64_t memory_bytes_max = UINT64_MAX);

}  // namespace queen::sink
