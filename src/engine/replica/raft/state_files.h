// The files in raft/ of a data directory. Bytes: docs/formats/raft.md.
#pragma once

#include <optional>
#include <string>

#include "disk/disk.h"
#include "replica/raft/consensus/consensus.h"

namespace queen::replica {

// The contents of the file raft/state.json, which keeps a replica's identity, term and vote across restarts.
struct SavedState {
  NodeId node;
  // A random id of the data directory, chosen when the directory is first used.
  std::uint64_t directory_id = 0;
  HardState hard;
};

// In the functions of this file, `directory` is the data directory. A load returns nullopt or 0 if its file
// does not exist; its errors are corrupt and unavailable. A save is atomic and durable on return; its errors
// are full, busy and unavailable.
Result<std::optional<SavedState>> load_state(disk::Disk& disk, const std::string& directory);
Status save_state(disk::Disk& disk, const std::string& directory, const SavedState& state);

// Load and save raft/purged.json, which holds the index up to which Raft entries may have been deleted from
// the log files.
Result<EntryIndex> load_purged(disk::Disk& disk, const std::string& directory);
Status save_purged(disk::Disk& disk, const std::string& directory, EntryIndex index);

}  // namespace queen::replica
