// The backups that clients are downloading from this node. A backup is one snapshot of each Raft group. Its
// files are hard links, so they stay readable while compaction replaces or removes the originals.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/async/executor.h"
#include "base/log.h"
#include "broker/backup/snapshot_source.h"

namespace queen::broker {

// Thread-safe; no method but stop() blocks. Callbacks run on the executor. The next start of the node removes
// the files of the backups that were not released.
class Backups {
 public:
  static constexpr std::size_t kOpenMax = 2;

  struct Parts {
    std::vector<SnapshotSource*> sources;  // by group; stop them after stop() and before the destructor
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

  struct Created {
    std::string id;
    BackupManifest manifest;
  };
  // Errors: `overloaded` (kOpenMax are open), and as SnapshotSource::create().
  void create(Callback<Created> done);
  // Returns an encoded replica::SnapshotMessage with a Chunk. The chunks of all groups are numbered together,
  // from 0. Errors: `no_such_backup`, `bad_request` (no such chunk), `retry`.
  void read(std::string id, std::uint64_t chunk_number, Callback<Bytes> done);
  // Removes the files of the backup. Errors: `no_such_backup`.
  void release(std::string id, Callback<void> done);

  // Drops the calls that have not completed. Idempotent.
  void stop() { parts_.executor->stop(); }

 private:
  struct Backup {
    std::uint64_t number = 0;  // random; names the directories
    std::string id;
    BackupManifest manifest;
    std::vector<replica::ChunkedFiles> groups;  // those whose creation has begun
    Callback<Created> created;
    bool readable = false;  // false while it is created or removed
    std::int64_t last_read_us = 0;
  };
  // Shared with the tasks that create, expire and remove it.
  using BackupPtr = std::shared_ptr<Backup>;

  void begin(Callback<Created> done);
  void snapshot_next_group(const BackupPtr& backup);
  void list_files(const BackupPtr& backup, GroupSnapshot snapshot);
  void publish(const BackupPtr& backup);
  void fail(const BackupPtr& backup, RequestError error);
  RequestResult<BackupPtr> find(const std::string& id) const;
  RequestResult<Bytes> read_chunk(const std::string& id, std::uint64_t chunk_number);
  void expire_if_idle(const BackupPtr& backup);
  void remove(const BackupPtr& backup, UniqueFunction<void()> done);

  Parts parts_;
  std::map<std::string, BackupPtr> open_;
};

}  // namespace queen::broker
