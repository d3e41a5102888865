// The backups that clients are downloading from this node. Each is the snapshot of one Raft group, so that a
// group without a majority does not keep the others from being saved. Its files are hard links, so they stay
// readable while reclamation replaces or removes the originals.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/async/executor.h"
#include "base/log.h"
#include "broker/backup/snapshot_source.h"
#include "broker/replicas.h"

namespace queen::broker {

// Creates backups and serves their download. Thread-safe; no method but stop() blocks. The returned tasks
// complete on Parts::executor. The next start of the node removes the files of the backups that were not
// released.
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
    std::unique_ptr<Executor> executor;  // runs the work of backups, and may block on the disk
  };
  explicit Backups(Parts parts) : parts_(std::move(parts)) {}
  ~Backups() { stop(); }

  // Registers `source` as the maker of the Raft group's snapshots. Releasing the returned attachment removes
  // that group's backups. If it is not released, `source` must be stopped after stop() and before this object
  // is destroyed.
  std::unique_ptr<Attachment> attach(std::size_t group, SnapshotSource& source);

  struct Created {
    std::string id;
    BackupManifest manifest;
  };
  // Creates a backup of one Raft group. Errors: `overloaded` (kOpenMax backups are open), and as
  // SnapshotSource::create().
  Task<RequestResult<Created>> create(std::size_t group);
  // Returns one chunk of the files of the backup `id`, as an encoded replica::SnapshotMessage. Chunks are
  // numbered from 0. Errors: `no_such_backup`, `bad_request` (no such chunk), `retry`.
  Task<RequestResult<Bytes>> read(std::string id, std::uint64_t chunk_number);
  // Removes the files of the backup. Errors: `no_such_backup`.
  Task<RequestResult<void>> release(std::string id);

  // Stops the executor, so that pending calls of create(), read() and release() never complete. Idempotent.
  void stop() { parts_.executor->stop(); }

 private:
  class Source;
  struct Backup {
    std::size_t group = 0;
    std::uint64_t number = 0;  // a random number from which the backup's id and directory names are made
    std::string id;
    std::optional<replica::ChunkedFiles> files;  // set once their directory may exist
    bool readable = false;                       // false while the backup is being created or removed
    std::int64_t last_read_us = 0;
  };
  // A backup is owned jointly by `open_` and by the tasks that create, expire and remove it.
  using BackupPtr = std::shared_ptr<Backup>;

  Task<RequestResult<GroupSnapshot>> snapshot_group(Backup& backup);
  RequestResult<BackupPtr> find(const std::string& id) const;
  Task<void> expire_when_idle(BackupPtr backup);
  Task<void> remove(BackupPtr backup);
  Task<void> detach(std::size_t group);

  Parts parts_;
  std::map<std::size_t, SnapshotSource*> sources_;  // keyed by the number of the Raft group
  std::map<std::string, BackupPtr> open_;
};

}  // namespace queen::broker
