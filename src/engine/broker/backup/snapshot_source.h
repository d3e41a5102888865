// Creates the snapshots of one broker that go into a backup.
#pragma once

#include <memory>
#include <string>

#include "broker/backup/manifest.h"
#include "broker/response.h"

namespace queen::replica {
class SnapshotStorage;
}

namespace queen::broker {

class Pipeline;
struct ReplicaContext;

// Creates the snapshots of one replica for backups. Thread-safe.
class SnapshotSource {
 public:
  // The referenced objects must outlive the source.
  SnapshotSource(const ReplicaContext& context, Pipeline& pipeline);
  ~SnapshotSource();

  // Fills the empty `directory`, which is inside the data directory, with a snapshot that includes every
  // write that any node acknowledged before this call. The result does not list the files. Errors: as
  // QueryService::barrier(), and those of snapshot_error().
  Task<RequestResult<GroupSnapshot>> create(std::string directory);

 private:
  const ReplicaContext& context_;
  Pipeline& pipeline_;
  const std::unique_ptr<replica::SnapshotStorage> storage_;
};

// Maps full to `storage_full`, corrupt to `internal`, and every other error to `retry`.
RequestError snapshot_error(const Error& error);

}  // namespace queen::broker
