// Lets a tool inspect the snapshot that install_snapshot() would install.
#pragma once

#include <optional>
#include <string>

#include "disk/disk.h"

namespace queen::replica {

// Returns the directory with the store/ and qlog/ of the activated snapshot, or nullopt if there is none.
// `directory` is the data directory. Errors: corrupt (the snapshot cannot be installed), unavailable.
Result<std::optional<std::string>> find_pending_snapshot(disk::Disk& disk, const std::string& directory);

}  // namespace queen::replica
