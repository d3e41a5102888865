// A list of record files that is kept outside their logs, so that recovery notices the loss of one that no
// checkpoint lists yet. See "Manifest" in docs/formats/qlog.md.
//
// Invariant: records are written only to a file that is durably in the manifest or the checkpoint. A file
// enters the manifest after its header is durable, and durably leaves it before the file is removed.
#pragma once

#include <atomic>
#include <span>
#include <string>
#include <vector>

#include "qlog/log.h"

namespace queen::qlog::detail {

// The generation of a FileKey is ignored. Thread-safe.
class Manifest {
 public:
  explicit Manifest(SharedState& shared) : shared_(shared) {}

  // Lists `files`, whose headers must already be durable. Durable on return. Errors: full, busy, unavailable.
  Status add(std::span<const FileKey> files);
  // Unlists `files`. Durable on return, even if an earlier, interrupted call had already removed their names.
  // Errors: unavailable.
  Status remove(std::span<const FileKey> files) const;

 private:
  SharedState& shared_;
  std::atomic<bool> directory_durable_{false};
};

// Returns nothing if there is no manifest. Errors: unavailable.
Result<std::vector<FileKey>> read_manifest(disk::Disk& disk, const std::string& root);

// Errors: unavailable.
Result<bool> is_in_manifest(disk::Disk& disk, const std::string& root, const FileKey& file);

}  // namespace queen::qlog::detail
