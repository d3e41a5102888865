// The files in raft/ of a data directory. Bytes: docs/formats/raft.md.
#pragma once

#include <optional>
#include <string>

#include "disk/disk.h"
#include "replica/raft/consensus/consensus.h"

namespace queen::replica {

// raft/state.json.
struct SavedState {
  NodeId node;
  std::uint64_t directory_id = 0;  // random; chosen when the directory is first used
  HardState hard;
};

// `directory` is the data directory. A load returns nullopt or 0 if the file does not exist; its errors are
// corrupt and unavailable. A save is atomic and durable on return; its errors are full, busy and unavailable.
Result<std::optional<SavedState>> load_state(disk::Disk& disk, const std::string& directory);
Status save_state(disk::Disk& disk, const std::string& directory, const SavedState& state);

// raft/purged.json: the entries up to this index may have been reclaimed.
Result<EntryIndex> load_purged(disk::Disk& disk, const std::string& directory);
Status save_purged(disk::Disk& disk, const std::string& directory, EntryIndex index);

// raft/force_recovered.json marks a node whose membership `before` was replaced by force.
std::string force_recovered_path(const std::string& directory);
Status save_force_recovered(disk::Disk& disk, const std::string& directory, const SavedState& state,
                            const Membership& before);

}  // namespace queen::replica
