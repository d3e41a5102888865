// Turns the extracted files of a backup into a data directory.
#pragma once

#include <optional>
#include <string>

#include "base/clock.h"
#include "base/log.h"
#include "broker/backup/manifest.h"
#include "replica/raft/settings.h"

namespace queen::store {
class CheckpointFactory;
}

namespace queen::broker {

// The dependencies of a restore. The references need to stay valid only during make_data_directory().
struct RestoreParts {
  disk::Disk& disk;
  Clock& clock;
  Random& random;
  Logger log;
  // Where the store's checkpoints are kept; null = in the LMDB file.
  store::CheckpointFactory* checkpoint_home = nullptr;
};

// Turns an extracted backup into a data directory, in place. `directory` has the snapshot of each Raft group
// in TenantGroups::directory_of(). Verifies every row and record, removes the entries that follow the
// snapshot, and builds the indexes. The result belongs to `first_member`, as the only voter of a new cluster,
// or else to a node without Raft.
//
// Blocks, and loads one group's store into memory at a time. Durable on return. After an error the directory
// must be discarded. Errors: corrupt, full, invalid (a group has no peer port), unavailable.
Status make_data_directory(const RestoreParts& parts, const std::string& directory,
                           const BackupManifest& manifest, const std::optional<replica::Peer>& first_member);

}  // namespace queen::broker
