// Divides the files of a snapshot into the chunks in which it is sent, and writes received chunks to files.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "disk/disk.h"
#include "replica/bounds.h"
#include "replica/raft/snapshot/file_tree.h"
#include "replica/raft/snapshot/snapshot_format.h"

namespace queen::replica {

struct SnapshotFile {
  std::string path;  // relative to the snapshot's directory
  std::uint64_t bytes = 0;
};

// Divides the files of a snapshot into numbered chunks. Not thread-safe. add() and read() block on the disk.
class ChunkedFiles {
 public:
  ChunkedFiles(disk::Disk& disk, std::string directory, const Bounds& bounds = {})
      : disk_(disk),
        directory_(std::move(directory)),
        chunk_bytes_max_(bounds.chunk_bytes),
        pieces_max_(bounds.chunk_pieces) {}

  // Adds a file to the snapshot's chunks; call it for each entry of walk_tree() over directory(). The file is
  // sent with its present length, although a hard link to a live log file may still grow.
  Status add(const TreeEntry& entry);
  // Reads the chunk `number`, which must be below chunk_count(). Errors: not_found, unavailable.
  Result<Chunk> read(std::uint64_t number) const;

  const std::string& directory() const { return directory_; }
  const std::vector<SnapshotFile>& files() const { return files_; }
  std::uint64_t chunk_count() const { return chunks_.size(); }
  std::uint64_t bytes() const { return bytes_; }

 private:
  // The contents of one chunk of a snapshot: a byte range from each of `pieces` consecutive files. Only the
  // first range can begin in the middle of its file.
  struct Extent {
    std::size_t first_file = 0;
    std::uint64_t first_offset = 0;
    std::size_t pieces = 0;
    std::uint64_t bytes = 0;
  };

  disk::Disk& disk_;
  std::string directory_;
  std::uint64_t chunk_bytes_max_;
  std::size_t pieces_max_;
  std::vector<SnapshotFile> files_;
  std::vector<Extent> chunks_;
  std::uint64_t bytes_ = 0;
};

// Writes the pieces of a received snapshot to its staging directory.
// Not thread-safe. Syncs the files, but not their directories. Unusable after an error.
class StagingWriter {
 public:
  // `bytes` is the total size of the snapshot, as the sender announced it.
  StagingWriter(disk::Disk& disk, std::string directory, std::uint64_t bytes)
      : disk_(disk), directory_(std::move(directory)), bytes_left_(bytes) {}

  // Writes a received byte range of a snapshot file. `piece` must start a new file or continue the previous
  // piece. Errors: corrupt (it does neither, or the snapshot is larger than announced), full, unavailable.
  Status write(const FilePiece& piece);
  // Syncs the last file of the received snapshot. Errors: corrupt (the snapshot is smaller than announced),
  // full, unavailable.
  Status finish();

 private:
  Status begin_file(const std::string& path);
  Status sync_file();

  disk::Disk& disk_;
  const std::string directory_;
  std::uint64_t bytes_left_;
  std::uint64_t files_ = 0;
  std::unique_ptr<disk::File> file_;  // the file to which write() last wrote
  std::string path_;
  // How many bytes of `file_` have been written, and how many of those are synced.
  std::uint64_t written_bytes_ = 0, synced_bytes_ = 0;
};

}  // namespace queen::replica
