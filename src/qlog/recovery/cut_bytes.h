// Finds the bytes that recovery is about to remove, logs them, and keeps a copy for the operator.
#pragma once

#include <string>
#include <vector>

#include "qlog/recovery/merge.h"

namespace queen::qlog::detail {

// The end of one file, without trailing zeros. Never empty.
struct CutBytes {
  LogId log;
  std::uint32_t file_id = 0;
  std::uint64_t begin = 0, end = 0;
};

// Errors: unavailable.
Result<std::vector<CutBytes>> find_cut_bytes(disk::Disk& disk, const std::string& root,
                                             const std::vector<LogImage>& images,
                                             std::uint64_t truncate_from);

// Logs each of `cuts`, and durably copies them to a new numbered directory in Options::cut_directory, which
// keeps the newest kCutsKept. A failure to copy is only logged, so that a node with a full volume can start.
inline constexpr std::size_t kCutsKept = 16;
void keep_cut_bytes(disk::Disk& disk, const Options& options, const std::vector<CutBytes>& cuts,
                    const Merged& merged, Logger& log);

}  // namespace queen::qlog::detail
