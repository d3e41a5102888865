// The backups that clients are downloading from this node. A backup has one snapshot of each Raft group or,
// with placement, the snapshot of a single group. Its files are hard links, so they stay readable while
// reclamation replaces or removes the originals.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/async/executor.h"
#include "base/log.h"
#include "broker/backup/snapshot_source.h"
#include "broker/replicas.h"

namespace queen::broker {

// Thread-safe; no method but stop() blocks. Tasks end on the executor. The next start of the node removes
// the files of the backups that were not released.
class Backups {
 public:
  static constexpr std::size_t kOpenMax = 2;

  struct Parts {
    TenantGroups tenants;
    std::string directory;  // the data directory
    disk::Disk& disk;
    Random& random;
    std::int64_t idle_us = 0;  // a backup that is not read for this long is released
    Logger log;
    std::unique_ptr<Executor> executor;  // blocks on the disk
  };
  explicit Backups(Parts parts) : parts_(std::move(parts)) {}
  ~Backups() { stop(); }

  // Offers the group's snapshots for backups. Releasing the result ends the backups of the group. If the
  // result is not released, `source` must be stopped after stop() and before this object is destroyed.
  std::unique_ptr<Attachment> attach(std::size_t group, SnapshotSource& source);

  struct Created {
    std::string id;
    BackupManifest manifest;
  };
  // Errors: `overloaded` (kOpenMax are open), `bad_request` (a group other than 0 without placement), and as
  // SnapshotSource::create().
  Task<RequestResult<Created>> create(std::size_t first_group);
  // Returns an encoded replica::SnapshotMessage with a Chunk. The chunks of all groups are numbered together,
  // from 0. Errors: `no_such_backup`, `bad_request` (no such chunk), `retry`.
  Task<RequestResult<Bytes>> read(std::string id, std::uint64_t chunk_number);
  // Removes the files of the backup. Errors: `no_such_backup`.
  Task<RequestResult<void>> release(std::string id);

  // Drops the calls that have not completed. Idempotent.
  void stop() { parts_.executor->stop(); }

 private:
  class Source;
  struct Backup {
    std::size_t first_group = 0;
    std::uint64_t number = 0;  // random; names the directories
    std::string id;
    std::vector<replica::ChunkedFiles> groups;  // the files of each group whose snapshot has begun
    bool readable = false;                      // false while it is created or removed
    std::int64_t last_read_us = 0;
  };
  // Shared with the tasks that create, expire and remove it.
  using BackupPtr = std::shared_ptr<Backup>;

  Task<RequestResult<GroupSnapshot>> snapshot_group(Backup& backup, std::size_t group);
  RequestResult<BackupPtr> find(const std::string& id) const;
  Task<void> expire_when_idle(BackupPtr backup);
  Task<void> remove(BackupPtr backup);
  Task<void> detach(std::size_t group);

  Parts parts_;
  std::map<std::size_t, SnapshotSource*> sources_;  // by group
  std::map<std::string, BackupPtr> open_;
};

}  // namespace queen::broker
