#include "replica/raft/snapshot/chunked_files.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::replica {
namespace {

constexpr std::uint64_t kStagedFilesMax = 10'000'000;
// A file of a snapshot that is being received is synced after this many bytes. Short syncs do not hold up the
// log's own syncs on the same volume.
constexpr std::uint64_t kStagedUnsyncedBytesMax = 16ULL << 20;

}  // namespace

static_assert(Bounds().chunk_bytes <= kChunkBytesMax && Bounds().chunk_pieces <= kChunkPiecesMax);

Status ChunkedFiles::add(const TreeEntry& entry) {
  if (entry.kind != TreeEntry::Kind::file) return {};
  const auto size = file_bytes(disk_, entry.path);
  if (!size) return size.error();
  std::uint64_t offset = 0;
  do {
    const std::uint64_t bytes = std::min<std::uint64_t>(*size - offset, chunk_bytes_max_);
    if (chunks_.empty() || chunks_.back().pieces == pieces_max_ ||
        chunks_.back().bytes + bytes > chunk_bytes_max_)
      chunks_.push_back({.first_file = files_.size(), .first_offset = offset});
    ++chunks_.back().pieces;
    chunks_.back().bytes += bytes;
    offset += bytes;
  } while (offset < *size);
  files_.push_back({entry.relative, *size});
  bytes_ += *size;
  return {};
}

// Reads one chunk of the snapshot. Its log files are hard links to live files, which shrink when their
// preallocated zeros or uncommitted entries are truncated. The missing bytes are sent as zeros; the
// receiver's verification fails if the snapshot needed them.
Result<Chunk> ChunkedFiles::read(std::uint64_t number) const {
  const Extent& extent = chunks_[number];
  Chunk chunk{.last = number + 1 == chunks_.size(), .pieces = {}};
  for (std::size_t piece = 0; piece < extent.pieces; ++piece) {
    const auto& [path, size] = files_[extent.first_file + piece];
    const std::uint64_t offset = piece == 0 ? extent.first_offset : 0;
    const auto file = disk_.open(directory_ + "/" + path, disk::Open::read);
    if (!file) return file.error();
    Bytes bytes(std::min<std::uint64_t>(size - offset, chunk_bytes_max_), '\0');
    if (const auto got = (*file)->pread(offset, bytes); !got) return got.error();
    chunk.pieces.push_back({path, offset, std::move(bytes)});
  }
  return chunk;
}

Status StagingWriter::write(const FilePiece& piece) {
  if (piece.bytes.size() > bytes_left_)
    return Error{Errc::corrupt, fmt::format("{} makes the snapshot larger than it was offered", piece.path)};
  if (piece.offset == 0) {
    if (auto begun = begin_file(piece.path); !begun) return begun;
  } else if (piece.path != path_ || piece.offset != written_bytes_ || piece.bytes.empty()) {
    return Error{Errc::corrupt, fmt::format("{} bytes of {} at offset {} do not continue the previous piece",
                                            piece.bytes.size(), piece.path, piece.offset)};
  }
  if (auto written = file_->pwrite(piece.offset, piece.bytes); !written) return written;
  written_bytes_ += piece.bytes.size();
  bytes_left_ -= piece.bytes.size();
  return written_bytes_ - synced_bytes_ < kStagedUnsyncedBytesMax ? Status() : sync_file();
}

Status StagingWriter::finish() {
  if (bytes_left_ > 0)
    return Error{Errc::corrupt,
                 fmt::format("the snapshot is {} bytes smaller than it was offered", bytes_left_)};
  Status synced = sync_file();
  file_.reset();
  return synced;
}

Status StagingWriter::begin_file(const std::string& path) {
  if (++files_ > kStagedFilesMax)
    return Error{Errc::corrupt, fmt::format("the snapshot has more than {} files", kStagedFilesMax)};
  if (auto synced = sync_file(); !synced) return synced;
  if (auto made = disk_.make_dirs(directory_ + "/" + path.substr(0, path.rfind('/'))); !made) return made;
  auto file = disk_.open(directory_ + "/" + path, disk::Open::create_new);
  if (!file && file.error().code == Errc::conflict)
    return Error{Errc::corrupt, fmt::format("the snapshot contains {} twice", path)};
  if (!file) return std::move(file).error();
  file_ = std::move(*file);
  path_ = path;
  written_bytes_ = synced_bytes_ = 0;
  return {};
}

Status StagingWriter::sync_file() {
  synced_bytes_ = written_bytes_;
  return file_ ? file_->sync() : Status();
}

}  // namespace queen::replica
