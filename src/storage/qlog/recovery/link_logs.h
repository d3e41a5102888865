// Makes a second queue-log directory out of hard links, while the logs are in use.
#pragma once

#include <string>

#include "disk/disk.h"
#include "qlog/queue_logs.h"

namespace queen::qlog {

// Creates the directory `to` with the part of the log directory `from` that recovery from the checkpoint
// `durable` needs: the layout files and record files, but no indexes. It is not synced. No later checkpoint
// may be written during the call, or reclamation could remove needed files.
// The files are hard links to files in use, and may end with later entries. So never open `to` itself: copy
// it, call request_truncation() on the copy, and open that. Errors: full, unavailable.
Status link_logs(disk::Disk& disk, const std::string& from, const std::string& to,
                 const DurableState& durable);

// Returns true if link_logs() can create `path`, which is relative to `to`.
bool is_linked_file(std::string_view path);

}  // namespace queen::qlog
