// Turns the extracted files of a backup into a data directory, or into a copy of one Raft group that a
// running cluster can take into service.
#pragma once

#include <optional>
#include <string>

#include "base/clock.h"
#include "base/log.h"
#include "broker/backup/manifest.h"
#include "qlog/queue_logs.h"
#include "replica/histories/aside.h"
#include "replica/raft/settings.h"

namespace queen::store {
class CheckpointFactory;
}

namespace queen::broker {

// The dependencies of a restore. The references need to stay valid only during a call.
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
// or else to a node without Raft. The groups that the backup lacks are created empty.
//
// Blocks, and loads one group's store into memory at a time. Durable on return. After an error the directory
// must be discarded. Errors: corrupt, full, unavailable.
Status make_data_directory(const RestoreParts& parts, const std::string& directory,
                           const BackupManifest& manifest, const std::optional<replica::Peer>& first_member);

// The restore of one group into a cluster that may be running.
//
// The restore never touches a replica. It adds a copy to those that one node has set aside, with a history of
// its own that no node knows. That copy does nothing until a confirmed plan keeps it, so all rules of
// replica/histories/histories.h hold for it: the plan names the writes that are given up, and the copies that
// have them are set aside.
//
// Call open(), fill directory() with the group's snapshot, and call finish(). All methods block. Errors:
// invalid (the text is for the operator), corrupt, full, unavailable.
class AsideRestore {
 public:
  // `root` is the node's data directory.
  AsideRestore(RestoreParts parts, std::string root, std::size_t group);
  // Removes the copy unless finish() has completed it.
  ~AsideRestore();
  AsideRestore(const AsideRestore&) = delete;
  AsideRestore& operator=(const AsideRestore&) = delete;

  // Reads the node's id and the cluster's fixed settings, and creates directory().
  Status open();
  std::string directory() const { return replica::aside_directory(root_, aside_.name); }
  const TenantGroups& tenants() const { return tenants_; }

  // Checks that the backup that `part` belongs to is of a cluster like this one.
  Status check_fits(const BackupManifest& part) const;
  // Verifies the files as make_data_directory() does, and offers the copy to plans. If `backup` lacks the
  // group, the copy is empty. Durable on return.
  Result<replica::AsideCopy> finish(const BackupManifest& backup);

 private:
  Status read_settings();
  Status read_histories();
  Status check_layout() const;

  const RestoreParts parts_;
  const std::string root_;
  replica::AsideCopy aside_;
  replica::Peer self_{};
  TenantGroups tenants_;
  qlog::Layout layout_;
  bool removes_copy_ = false;
};

}  // namespace queen::broker
