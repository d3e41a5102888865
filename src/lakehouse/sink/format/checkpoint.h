// A checkpoint stores the read positions after a window, so that the next owner need not read from the start.
// Losing one only causes more of the log to be reread, unless records have expired (see LossCheck).
#pragma once

#include <cstdint>
#include <memory>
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

// Identifies an incarnation of a partition in a large queue, whose checkpoints have no names.
Uuid position_key(std::string_view partition, const std::optional<Uuid>& id);

struct PositionChange {
  static constexpr bool kAllRequired = true;
  Uuid key;
  std::int64_t offset = 0;  // negative if the partition is gone
  bool operator==(const PositionChange&) const = default;
};
using PositionChanges = std::vector<PositionChange>;

// An object with position changes, to which several checkpoints can refer. It is encoded as a checkpoint that
// has only changes.
struct CheckpointPart {
  std::uint64_t k = 0;      // of the checkpoint that added it
  Uuid hash;                // of its changes, so that two owners never write different ones under one key
  std::uint32_t count = 0;  // of its changes
  // Set if the part has yet to be stored, or has been read. Shared with the engine until it is stored.
  std::shared_ptr<const PositionChanges> changes;
  bool operator==(const CheckpointPart&) const = default;
};
CheckpointPart make_part(std::uint64_t k, PositionChanges changes);

struct Checkpoint {
  std::uint64_t k = 0;
  std::int64_t t_end = 0;  // µs
  std::vector<CheckpointPosition> positions;
  // The parts and then the changes apply in order. They give the offsets of the partitions that `positions`
  // lacks.
  std::vector<CheckpointPart> parts = {};
  PositionChanges changes = {};

  // Neither this checkpoint nor one that continues it has a part with a lower `k`.
  std::uint64_t parts_from_k() const { return parts.empty() ? k : parts.front().k; }
  bool operator==(const Checkpoint&) const = default;
};

// Returns one zstd frame. Positions are sorted by name, so the output is independent of their order.
Bytes encode_checkpoint(Checkpoint checkpoint);
// Errors: corrupt, also if the decompressed size exceeds `bytes_max` or parsing would take more than
// `memory_bytes_max`.
Result<Checkpoint> decode_checkpoint(BytesView object, std::uint64_t bytes_max = kCheckpointBytesMax,
                                     std::uint64_t memory_bytes_max = UINT64_MAX);

}  // namespace queen::sink
