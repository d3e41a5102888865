// Reads and checks a backup archive in one pass, with libarchive. Bytes: docs/formats/backup.md.
#pragma once

#include <functional>
#include <span>

#include "broker/backup/manifest.h"

namespace queen::cli {

// Reads some bytes into the buffer and returns their number, which is 0 only at the end.
using ByteSource = std::function<Result<std::size_t>(std::span<char> into)>;

// An error ends the reading.
class ArchiveVisitor {
 public:
  virtual ~ArchiveVisitor() = default;
  // Called at the start of each part.
  virtual Status on_manifest(const broker::BackupManifest& manifest) = 0;
  // Receives the files of the manifest in order, and nothing else. An empty file is one empty piece.
  virtual Status on_piece(std::size_t group, replica::FilePiece piece) = 0;
};

// The result may lack groups. Safe on untrusted input. The checksums come last, so what `visitor` has
// received is valid only if the call succeeds. Errors: corrupt (damaged, truncated or not a backup), invalid
// (written by a newer release), and those of `source` and `visitor`.
Result<broker::BackupManifest> read_archive(const ByteSource& source, ArchiveVisitor& visitor);

}  // namespace queen::cli
