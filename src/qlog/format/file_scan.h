// Scans a record file sequentially with bounded memory.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "disk/disk.h"
#include "qlog/format/record.h"
#include "qlog/index/index_file.h"

namespace queen::qlog::detail {

inline constexpr std::uint64_t kChunkBytes = 1ULL << 20;

// Buffers one chunk, or one record if that is larger. Never allocates more than the file size.
class FileScanner {
 public:
  // `file` must outlive the scanner; `size` is its size on disk.
  FileScanner(disk::File& file, std::uint64_t size, std::uint64_t position = kFileHeaderBytes,
              std::uint64_t chunk_bytes = kChunkBytes)
      : file_(file), size_(size), chunk_bytes_(chunk_bytes), position_(position) {}

  // Scans the record at position() and advances past it if it is valid. The result borrows from the scanner
  // until the next call. Errors: unavailable.
  Result<ScanResult> next();
  std::uint64_t position() const { return position_; }
  void seek(std::uint64_t position) { position_ = position; }

 private:
  Result<BytesView> bytes_at(std::uint64_t position, std::uint64_t size);

  disk::File& file_;
  const std::uint64_t size_, chunk_bytes_;
  std::uint64_t position_;
  Bytes buffer_;
  std::uint64_t buffer_at_ = 0;
};

// The unverified size and seq of a record.
struct RecordPeek {
  std::uint64_t bytes = 0, seq = 0;
};
// `fixed` holds the first kRecordFixedBytes of the record.
RecordPeek peek_record(BytesView fixed);

// Returns the position of the first non-zero byte at or after `from`.
Result<std::optional<std::uint64_t>> first_non_zero(disk::File& file, std::uint64_t size, std::uint64_t from);

struct ValidRecord {
  std::uint64_t position = 0;
  std::uint64_t seq = 0;
};
// Searches byte by byte from `from` for the first valid record whose seq is in [1, seq_max].
Result<std::optional<ValidRecord>> find_valid_record(disk::File& file, std::uint64_t size, std::uint64_t from,
                                                     std::uint64_t seq_max);

IndexRecord index_record_of(const Record& record, std::uint64_t position, std::size_t bytes);

// Reads an index and checks that it matches the file's id and size. Errors: corrupt, not_found, unavailable.
Result<IndexFile> read_index_file(disk::Disk& disk, const std::string& path, std::uint32_t file_id,
                                  std::uint64_t file_bytes);
// Builds an index from the records. Errors: corrupt (names the first bad position), unavailable.
Result<IndexFile> index_by_scan(disk::File& file, std::uint32_t file_id, std::uint64_t file_bytes);

}  // namespace queen::qlog::detail
