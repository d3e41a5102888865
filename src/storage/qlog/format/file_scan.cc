#include "qlog/format/file_scan.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::qlog::detail {
namespace {

constexpr std::size_t kSeqAt = 12;  // byte position of the entry index (`seq`) within a record
// An index has 48 bytes for each record of at least 49 bytes, so the size of the record file, plus this
// margin, bounds the size of a valid index.
constexpr std::uint64_t kIndexBytesSpare = 4096;

// Returns whether a record could start at `fixed`. Checks only the length and the entry index in its header,
// which is cheap enough to do at every byte position.
bool may_be_record(const char* fixed, std::uint64_t remaining, std::uint64_t seq_max) {
  const auto length = load_le<std::uint32_t>(fixed);
  if (length < kRecordLengthMin || length > kRecordBytesMax || length > remaining - sizeof length)
    return false;
  const auto seq = load_le<std::uint64_t>(fixed + kSeqAt);
  return seq >= 1 && seq <= seq_max;
}

Result<std::optional<ValidRecord>> verify_at(disk::File& file, std::uint64_t position, std::uint32_t length,
                                             std::uint64_t marker) {
  if (marker != 0) {
    char last[sizeof marker] = {};
    if (const auto read = file.pread(position + sizeof length + length - sizeof last, last); !read)
      return read.error();
    if (load_le<std::uint64_t>(last) != marker) return std::optional<ValidRecord>{};
  }

  Bytes bytes(std::size_t{length} + sizeof length, '\0');
  const auto got = file.pread(position, bytes);
  if (!got) return got.error();
  const auto found = scan_record(BytesView(bytes).substr(0, *got));
  if (found.outcome != Scan::record) return std::optional<ValidRecord>{};
  return std::optional(ValidRecord{position, found.record.seq});
}

}  // namespace

Result<BytesView> FileScanner::bytes_at(std::uint64_t position, std::uint64_t size) {
  const std::uint64_t left = position < size_ ? size_ - position : 0;
  size = std::min(size, left);
  if (position < buffer_at_ || position + size > buffer_at_ + buffer_.size()) {
    buffer_.resize(std::min(std::max(size, chunk_bytes_), left));
    const auto got = file_.pread(position, buffer_);
    if (!got) return got.error();
    buffer_.resize(*got);
    buffer_at_ = position;
  }
  return BytesView(buffer_).substr(position - buffer_at_, size);
}

Result<ScanResult> FileScanner::next() {
  auto bytes = bytes_at(position_, sizeof(std::uint32_t));
  if (!bytes) return std::move(bytes).error();
  if (bytes->size() == sizeof(std::uint32_t)) {
    const auto length = load_le<std::uint32_t>(bytes->data());
    // Read the whole record only if its length is plausible. scan_record() rejects any other from the length
    // field alone.
    const bool plausible = length >= kRecordLengthMin && length <= kRecordBytesMax;
    if (plausible && length > size_ - position_ - sizeof length)
      return ScanResult{.outcome = Scan::torn, .record = {}, .bytes = 0};
    if (plausible) bytes = bytes_at(position_, std::uint64_t{length} + sizeof length);
    if (!bytes) return std::move(bytes).error();
  }

  ScanResult found = scan_record(*bytes);
  if (found.outcome == Scan::record) position_ += found.bytes;
  return found;
}

Result<std::optional<std::uint64_t>> first_non_zero(disk::File& file, std::uint64_t size,
                                                    std::uint64_t from) {
  Bytes chunk;
  for (std::uint64_t at = from; at < size; at += chunk.size()) {
    chunk.resize(std::min(kChunkBytes, size - at));
    const auto got = file.pread(at, chunk);
    if (!got) return got.error();
    const auto found = std::string_view(chunk).substr(0, *got).find_first_not_of('\0');
    if (found != std::string_view::npos) return std::optional(at + found);
    if (*got < chunk.size()) break;
  }
  return std::optional<std::uint64_t>{};
}

Result<std::uint64_t> end_of_non_zero(disk::File& file, std::uint64_t size, std::uint64_t from) {
  Bytes chunk;
  for (std::uint64_t end = size; end > from; end -= chunk.size()) {
    chunk.assign(std::min(kChunkBytes, end - from), '\0');
    if (const auto got = file.pread(end - chunk.size(), chunk); !got) return got.error();
    if (const auto found = chunk.find_last_not_of('\0'); found != Bytes::npos)
      return end - chunk.size() + found + 1;
  }
  return from;
}

Result<FileHeader> read_file_header(disk::File& file) {
  Bytes bytes(kFileHeaderBytes, '\0');
  const auto got = file.pread(0, bytes);
  if (!got) return got.error();
  return decode_file_header(BytesView(bytes).substr(0, *got));
}

Result<std::optional<ValidRecord>> find_valid_record(disk::File& file, std::uint64_t size, std::uint64_t from,
                                                     std::uint64_t seq_max, std::uint64_t marker) {
  Bytes chunk;
  while (from < size && size - from >= kRecordFixedBytes) {
    chunk.resize(std::min(kChunkBytes, size - from));
    const auto got = file.pread(from, chunk);
    if (!got) return got.error();
    if (*got < kRecordFixedBytes) break;

    const std::uint64_t starts = *got - kRecordFixedBytes + 1;
    for (std::uint64_t i = 0; i < starts; ++i) {
      if (!may_be_record(chunk.data() + i, size - from - i, seq_max)) continue;
      const auto good = verify_at(file, from + i, load_le<std::uint32_t>(chunk.data() + i), marker);
      if (!good || *good) return good;
    }
    from += starts;
  }
  return std::optional<ValidRecord>{};
}

Result<bool> is_last_record(disk::File& file, std::uint64_t size, std::uint64_t position) {
  Bytes bytes(kRecordFixedBytes, '\0');
  if (const auto got = file.pread(position, bytes); !got) return got.error();
  if (!may_be_record(bytes.data(), UINT64_MAX, kAnySeq)) return false;
  const auto data_after = first_non_zero(file, size, position + declared_record_bytes(bytes));
  if (!data_after) return data_after.error();
  if (*data_after) return false;

  // A damaged length field could hide real records. Test for that by letting the record end where the next
  // valid one begins: if its checksum then matches, only the length was damaged, and this is not the last
  // record.
  const auto inside = find_valid_record(file, size, position + kRecordFixedBytes, kAnySeq);
  if (!inside) return inside.error();
  if (!*inside) return true;
  bytes.resize((*inside)->position - position);
  if (const auto got = file.pread(position, bytes); !got) return got.error();
  store_le(bytes.data(), static_cast<std::uint32_t>(bytes.size() - sizeof(std::uint32_t)));
  return scan_record(bytes).outcome != Scan::record;
}

Status salvage_records(disk::File& file, std::uint64_t size, std::uint64_t from,
                       const std::function<bool(std::uint64_t, const ScanResult&)>& record,
                       const std::function<void(std::uint64_t, std::uint64_t)>& unreadable,
                       std::uint64_t marker) {
  FileScanner scanner(file, size, from);
  while (scanner.position() < size) {
    const std::uint64_t position = scanner.position();
    const auto found = scanner.next();
    if (!found) return found.error();
    if (found->outcome == Scan::record) {
      if (!record(position, *found)) break;
      continue;
    }

    const auto good = find_valid_record(file, size, position + 1, kAnySeq, marker);
    if (!good) return good.error();
    scanner.seek(*good ? (*good)->position : size);
    unreadable(position, scanner.position());
  }
  return {};
}

Result<std::uint64_t> last_marker(disk::File& file, std::uint64_t size) {
  std::uint64_t marker = 0;
  const auto note = [&](std::uint64_t, const ScanResult& found) {
    if (found.record.kind != RecordKind::padding) marker = found.record.stamp.marker;
    return true;
  };
  const Status done =
      salvage_records(file, size, kFileHeaderBytes, note, [](std::uint64_t, std::uint64_t) {});
  if (!done) return done.error();
  return marker;
}

IndexRecord index_record_of(const Record& record, std::uint64_t position, std::size_t bytes) {
  return {.pid = record.pid,
          .base_offset = record.base_offset,
          .end = record.base_offset + record.count,
          .created_at = record.created_at,
          .position = position,
          .count = record.count,
          .length = static_cast<std::uint32_t>(bytes)};
}

Result<IndexFile> read_index_file(disk::Disk& disk, const std::string& path, std::uint32_t file_id,
                                  std::uint64_t file_bytes) {
  const auto bytes = disk::read_file(disk, path, kIndexHeaderBytes + file_bytes + kIndexBytesSpare);
  if (!bytes) return bytes.error();
  auto index = decode_index_file(*bytes);
  if (!index) return index;
  if (index->file_id != file_id || index->file_bytes != file_bytes)
    return Error{Errc::corrupt,
                 fmt::format("{} describes file {} of {} bytes", path, index->file_id, index->file_bytes)};
  return index;
}

Result<IndexFile> index_by_scan(disk::File& file, std::uint32_t file_id, std::uint64_t file_bytes) {
  IndexFile index{.file_id = file_id, .file_bytes = file_bytes, .records = {}};
  FileScanner scanner(file, file_bytes);
  while (scanner.position() < file_bytes) {
    const std::uint64_t position = scanner.position();
    const auto found = scanner.next();
    if (!found) return found.error();
    if (found->outcome != Scan::record)
      return Error{Errc::corrupt, fmt::format("file {} byte {}: damaged record", file_id, position)};
    if (found->record.kind == RecordKind::message)
      index.records.push_back(index_record_of(found->record, position, found->bytes));
  }
  sort_records(index.records);
  return index;
}

}  // namespace queen::qlog::detail
