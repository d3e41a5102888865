// Makes a second queue-log directory out of hard links, while the logs are in use.
#pragma once

#include <string>

#include "disk/disk.h"
#include "qlog/queue_logs.h"

namespace queen::qlog {

// Creates `to` with the layout files of `from` and the record files that recovery needs for the checkpoint
// `durable`. No later checkpoint may be written during the call; reclamation then removes nothing that
// `durable` needs. The result has no indexes and is not synced. Its files share their contents with those in
// use and may end with later entries, so only a copy of it may be opened, after request_truncation().
// Errors: full, unavailable.
Status link_logs(disk::Disk& disk, const std::string& from, const std::string& to,
                 const DurableState& durable);

// Returns true if link_logs() can create `path`, which is relative to `to`.
bool is_linked_file(std::string_view path);

}  // namespace queen::qlog
