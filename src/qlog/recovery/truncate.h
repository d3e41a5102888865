// The last phase of recovery, and the only one that modifies the disk: truncates torn tails and cleans up.
#pragma once

#include "qlog/log.h"
#include "qlog/recovery/inspect.h"

namespace queen::qlog::detail {

// Removes leftovers, truncates the records with a seq of `truncate_from` or above, rebuilds missing indexes
// and syncs the result. Idempotent, so a crash at any step is safe. Errors: unavailable, full.
Result<LogState> repair_log(disk::Disk& disk, const std::string& root, LogImage image,
                            std::uint64_t truncate_from);

// Deletes a directory `q<id>.dead`.
Status sweep_dead(disk::Disk& disk, const std::string& directory);

}  // namespace queen::qlog::detail
