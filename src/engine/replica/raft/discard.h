// Empties the data directory of a member that has no space for a snapshot beside its own data. The member
// then rejoins with a new directory id, as if it had lost its disk.
#pragma once

#include "replica/raft/recovery.h"

namespace queen::replica {

// Returns the disk space that deleting this replica's store and logs would free. Errors: unavailable.
Result<std::uint64_t> discardable_bytes(disk::Disk& disk, const std::string& directory);

// Makes the next start delete this replica's store and logs. Durable on return. After an error the next start
// may still delete them, and the node must stop.
Status request_discard(disk::Disk& disk, const std::string& directory);

// Call at startup, with the data directory locked and before the store is opened. If request_discard() was
// called, removes the store and the logs, and gives the directory a new id. After a crash the next call
// continues. Errors: corrupt, full, unavailable.
Status discard_if_requested(RaftDirectory directory, Random& random);

}  // namespace queen::replica
