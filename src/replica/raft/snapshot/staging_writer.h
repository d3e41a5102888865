// Writes the pieces of a received snapshot to its staging directory.
#pragma once

#include <memory>
#include <string>

#include "disk/disk.h"
#include "replica/raft/snapshot/snapshot_format.h"

namespace queen::replica {

// Not thread-safe. Syncs the files, but not their directories. Unusable after an error.
class StagingWriter {
 public:
  // `bytes` is the size of the snapshot, as it was offered.
  StagingWriter(disk::Disk& disk, std::string directory, std::uint64_t bytes)
      : disk_(disk), directory_(std::move(directory)), bytes_left_(bytes) {}

  // `piece` must start a new file or continue the previous piece. Errors: corrupt (it does neither, or the
  // snapshot is larger than offered), full, unavailable.
  Status write(const FilePiece& piece);
  // Syncs the last file. Errors: corrupt (the snapshot is smaller than offered), full, unavailable.
  Status finish();

 private:
  Status begin_file(const std::string& path);
  Status sync_file();

  disk::Disk& disk_;
  const std::string directory_;
  std::uint64_t bytes_left_;
  std::uint64_t files_ = 0;
  std::unique_ptr<disk::File> file_;  // the file of the previous piece
  std::string path_;
  std::uint64_t written_bytes_ = 0, synced_bytes_ = 0;  // of file_
};

}  // namespace queen::replica
