// Takes a data directory for this process. Error texts are written for the operator.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "base/result.h"
#include "disk/disk.h"

namespace queen::broker {

// The default of QUEEN_RAFT_DIR.
inline constexpr const char* kDefaultDataDirectory = "/var/lib/queen/raft";

// A restore builds the data directory in this subdirectory of it, and removes the subdirectory last.
inline constexpr std::string_view kRestoreStagingName = "restore.unfinished";
// Checks that `directory` has no kRestoreStagingName in it. Errors: corrupt (it has), unavailable.
Status check_no_unfinished_restore(disk::Disk& disk, const std::string& directory);

// Creates the data directory durably if it does not exist, and locks it. Errors: invalid. The error is never
// Errc::corrupt, which would show the operator the remedy for damage.
Result<std::unique_ptr<disk::FileLock>> lock_directory(const std::string& directory, disk::Disk& disk);

}  // namespace queen::broker
