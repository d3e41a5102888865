#include "replica/raft/snapshot/chunked_files.h"

#include <algorithm>

namespace queen::replica {

Status ChunkedFiles::add(const TreeEntry& entry) {
  if (entry.kind != TreeEntry::Kind::file) return {};
  const auto size = file_bytes(disk_, entry.path);
  if (!size) return size.error();
  std::uint64_t offset = 0;
  do {
    const std::uint64_t bytes = std::min<std::uint64_t>(*size - offset, kChunkBytesMax);
    if (chunks_.empty() || chunks_.back().pieces == kChunkPiecesMax ||
        chunks_.back().bytes + bytes > kChunkBytesMax)
      chunks_.push_back({.first_file = files_.size(), .first_offset = offset});
    ++chunks_.back().pieces;
    chunks_.back().bytes += bytes;
    offset += bytes;
  } while (offset < *size);
  files_.push_back({entry.relative, *size});
  bytes_ += *size;
  return {};
}

// A linked log file shrinks when its preallocated zeros or its uncommitted entries are truncated. The missing
// bytes are sent as zeros; the receiver's verification fails if the snapshot needed them.
Result<Chunk> ChunkedFiles::read(std::uint64_t number) const {
  const Extent& extent = chunks_[number];
  Chunk chunk{.last = number + 1 == chunks_.size(), .pieces = {}};
  for (std::size_t piece = 0; piece < extent.pieces; ++piece) {
    const auto& [path, size] = files_[extent.first_file + piece];
    const std::uint64_t offset = piece == 0 ? extent.first_offset : 0;
    const auto file = disk_.open(directory_ + "/" + path, disk::Open::read);
    if (!file) return file.error();
    Bytes bytes(std::min<std::uint64_t>(size - offset, kChunkBytesMax), '\0');
    if (const auto got = (*file)->pread(offset, bytes); !got) return got.error();
    chunk.pieces.push_back({path, offset, std::move(bytes)});
  }
  return chunk;
}

}  // namespace queen::replica
