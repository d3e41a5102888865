// The TRUNCATE file in the queue-log directory, which records a truncation that has not finished yet (see
// write/log_truncate.cc).
//
//   0             8                          16                       24
//   | "QTRUNC1\0" | first index to remove    | xxh3 of bytes 0..15    |
#pragma once

#include <optional>
#include <string>

#include "base/ids.h"
#include "base/result.h"
#include "disk/disk.h"

namespace queen::qlog {

// Makes the next QueueLogs::open() remove every entry from `first` on, in any file. `first` must be above the
// checkpoint that open() will be given. If a lower index is already pending, it stays. The directory must
// exist, and its logs must not be open. Durable on return. Errors: invalid (`first` is 0), corrupt (an
// existing marker is damaged), full, busy, unavailable.
Status request_truncation(disk::Disk& disk, const std::string& qlog_directory, EntryIndex first);

// Returns the first index of the pending truncation, or nullopt if there is none. Errors: corrupt, busy,
// unavailable.
Result<std::optional<EntryIndex>> pending_truncation(disk::Disk& disk, const std::string& qlog_directory);

// Durably removes the file that records an unfinished truncation, if there is one.
Status clear_truncation(disk::Disk& disk, const std::string& qlog_directory);

}  // namespace queen::qlog
