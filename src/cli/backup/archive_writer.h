// Writes a backup as a tar archive, with libarchive. Bytes: docs/formats/backup.md.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "broker/backup/manifest.h"
#include "cli/backup/checksums.h"

struct archive;

namespace queen::cli {

// Writes all of the bytes.
using ByteSink = std::function<Status(BytesView bytes)>;

// Not thread-safe, and unusable after an error. Errors: those of the sink.
class ArchiveWriter {
 public:
  // `manifest` is the result of decode_backup_manifest(), and outlives the writer.
  ArchiveWriter(const broker::BackupManifest& manifest, ByteSink sink);
  ~ArchiveWriter();
  ArchiveWriter(const ArchiveWriter&) = delete;
  ArchiveWriter& operator=(const ArchiveWriter&) = delete;

  // Writes the manifest.
  Status begin();
  // Takes the pieces of the files in the order of the manifest. The last one ends the archive. Errors:
  // corrupt (it is not the next piece).
  Status write(const replica::FilePiece& piece);
  bool complete() const { return group_ == manifest_.groups.size(); }

 private:
  Status begin_member(const std::string& name, std::uint64_t bytes);
  Status write_data(BytesView bytes);
  Status end_file(const std::string& name);
  Error failure() const;

  const broker::BackupManifest& manifest_;
  const ByteSink sink_;
  std::optional<Error> sink_error_;
  archive* const archive_;
  Checksums checksums_;
  std::size_t group_ = 0, file_ = 0;  // of the next piece
  std::uint64_t offset_ = 0;
};

}  // namespace queen::cli
