// Takes a data directory for this process. Error texts are written for the operator.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "base/result.h"
#include "disk/disk.h"

namespace queen::broker {

// A restore builds the data directory in this subdirectory of it, and removes the subdirectory last.
inline constexpr std::string_view kRestoreStagingName = "restore.unfinished";
// Errors: corrupt (`directory` has that subdirectory), unavailable.
Status check_no_unfinished_restore(disk::Disk& disk, const std::string& directory);

// Creates the directory durably if it does not exist, and locks it. Errors: invalid (never corrupt, because
// no remedy for damage may follow).
Result<std::unique_ptr<disk::FileLock>> lock_directory(const std::string& directory, disk::Disk& disk);

}  // namespace queen::broker
