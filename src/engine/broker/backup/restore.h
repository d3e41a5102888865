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

// The references are borrowed for one call.
struct RestoreParts {
  disk::Disk& disk;
  Clock& clock;
  Random& random;
  Logger log;
  store::CheckpointFactory* checkpoint_home = nullptr;  // as in Settings
};

// `directory` has the snapshot of each group in TenantGroups::directory_of(). Verifies every row and record,
// removes the entries that follow the snapshot, and builds the indexes. The result belongs to `first_member`,
// as the only voter of a new cluster, or else to a node without Raft.
//
// Blocks, and loads one group's store into memory at a time. Durable on return. After an error the directory
// must be discarded. Errors: corrupt, full, invalid (a group has no peer port), unavailable.
Status make_data_directory(const RestoreParts& parts, const std::string& directory,
                           const BackupManifest& manifest, const std::optional<replica::Peer>& first_member);

}  // namespace queen::broker
