// The LMDB implementation of CheckpointFile, with a configurable map size policy.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "store/checkpoint/checkpoint_file.h"

namespace queen::store::detail {

inline constexpr std::uint64_t kStoreFormat = 1;
// Advice appended to errors about a file written by another version of Queen.
inline constexpr std::string_view kIncompatibleVersionAdvice =
    "start the version of Queen that wrote it, or restore a backup that this one made; in a cluster, empty "
    "this node's directory and start it again";

struct MapSizePolicy {
  std::uint64_t bytes = std::uint64_t{64} << 30;
  bool grows = true;  // grow to four times the used size when more than half full
};

Result<std::unique_ptr<CheckpointFile>> open_lmdb(const std::string& directory, MapSizePolicy policy,
                                                  Logger log);

}  // namespace queen::store::detail
