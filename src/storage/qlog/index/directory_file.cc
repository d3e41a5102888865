#include "qlog/index/directory_file.h"

#include <algorithm>

#include "base/hash.h"
#include "wire/binary.h"

namespace queen::qlog::detail {
namespace {

constexpr std::string_view kDirectoryMagic{"QDIRX1\0\0", 8};

Error damaged_directory(const char* field) {
  return {Errc::corrupt, std::string("directory file: ") + field};
}

DirectoryRow decode_row(BytesView bytes) {
  return wire::BinaryReader<>(bytes).next<DirectoryRow>();
}

// Returns whether `row` may follow `before` in an index over many log files. Its rows are sorted by
// partition, and within a partition, offsets, log file ids and timestamps all ascend.
bool follows(const DirectoryRow& before, const DirectoryRow& row) {
  if (before.pid != row.pid) return before.pid < row.pid;
  return before.end <= row.first_offset && before.file_id < row.file_id &&
         before.last_created_at <= row.last_created_at;
}

Status verify_rows(BytesView rows, const std::vector<std::uint32_t>& files) {
  DirectoryRow before;
  for (std::size_t at = 0; at < rows.size(); at += kDirectoryRowBytes) {
    const DirectoryRow row = decode_row(rows.substr(at, kDirectoryRowBytes));
    if (row.end < row.first_offset) return damaged_directory("offsets of a row");
    if (at > 0 && !follows(before, row)) return damaged_directory("order of the rows");
    if (!std::ranges::binary_search(files, row.file_id)) return damaged_directory("file of a row");
    before = row;
  }
  return {};
}

}  // namespace

void append_row(Bytes& to, const DirectoryRow& row) {
  wire::append_binary(to, row);
}

Bytes encode_directory_files(const std::vector<std::uint32_t>& files) {
  Bytes bytes;
  for (const std::uint32_t id : files) append_le(bytes, id);
  return bytes;
}

Bytes encode_directory_header(const DirectoryHeader& header, std::uint64_t content_check) {
  Bytes bytes(kDirectoryMagic);
  append_le(bytes, header.log.value);
  append_le(bytes, header.rows);
  append_le(bytes, static_cast<std::uint32_t>(header.files.size()));
  append_le(bytes, static_cast<std::uint32_t>(kDirectoryRowBytes));
  append_le(bytes, std::uint64_t{0});
  append_le(bytes, content_check);
  append_le(bytes, xxh3_64(bytes));
  return bytes;
}

Result<DirectoryHeader> verify_directory_file(BytesView bytes) {
  if (bytes.size() < kDirectoryHeaderBytes) return damaged_directory("too short");
  ByteReader reader(bytes);
  if (reader.take(kDirectoryMagic.size()) != kDirectoryMagic) return damaged_directory("magic");

  DirectoryHeader header;
  header.log.value = reader.le<std::uint64_t>();
  header.rows = reader.le<std::uint64_t>();
  const auto files = reader.le<std::uint32_t>();
  if (reader.le<std::uint32_t>() != kDirectoryRowBytes) return damaged_directory("row size");
  if (reader.le<std::uint64_t>() != 0) return damaged_directory("reserved");
  const auto content_check = reader.le<std::uint64_t>();
  if (reader.le<std::uint64_t>() != xxh3_64(bytes.substr(0, kDirectoryChecksumAt)))
    return damaged_directory("header checksum");

  const std::uint64_t left = reader.left();
  const std::uint64_t files_bytes = std::uint64_t{files} * sizeof(std::uint32_t);
  if (files == 0 || files_bytes > left || header.rows > (left - files_bytes) / kDirectoryRowBytes ||
      header.rows * kDirectoryRowBytes != left - files_bytes)
    return damaged_directory("length");
  if (content_check != xxh3_64(reader.rest())) return damaged_directory("content checksum");

  header.files.reserve(files);
  for (std::uint32_t i = 0; i < files; ++i) header.files.push_back(reader.le<std::uint32_t>());
  if (header.files.front() == 0 ||
      std::ranges::adjacent_find(header.files, std::greater_equal{}) != header.files.end())
    return damaged_directory("order of the files");

  if (auto done = verify_rows(reader.rest(), header.files); !done) return std::move(done).error();
  return header;
}

Result<std::shared_ptr<const SealedDirectory>> SealedDirectory::from_mapping(
    std::unique_ptr<disk::Mapping> mapping, LogId log, std::uint32_t first, std::uint32_t last) {
  auto directory = std::make_shared<SealedDirectory>();
  directory->mapping_ = std::move(mapping);
  const disk::MappedReadGuard reading(*directory->mapping_);
  auto header = verify_directory_file(directory->mapping_->bytes());
  if (!header) return std::move(header).error();
  directory->header_ = std::move(*header);
  if (directory->header_.log != log || directory->first() != first || directory->last() != last)
    return damaged_directory("name");
  directory->release_pages();
  return std::shared_ptr<const SealedDirectory>(std::move(directory));
}

DirectoryRow SealedDirectory::row_at(BytesView bytes, std::uint64_t row_index) const {
  const std::uint64_t rows_at = kDirectoryHeaderBytes + header_.files.size() * sizeof(std::uint32_t);
  return decode_row(bytes.substr(rows_at + row_index * kDirectoryRowBytes, kDirectoryRowBytes));
}

DirectoryRow SealedDirectory::at(std::uint64_t row_index) const {
  const disk::MappedReadGuard reading(*mapping_);
  return row_at(mapping_->bytes(), row_index);
}

std::optional<DirectoryRow> SealedDirectory::at(std::uint64_t row_index, std::uint64_t pid) const {
  if (row_index >= header_.rows) return std::nullopt;
  const DirectoryRow row = at(row_index);
  return row.pid == pid ? std::optional(row) : std::nullopt;
}

SealedDirectory::Found SealedDirectory::find(const IndexQuery& query) const {
  const disk::MappedReadGuard reading(*mapping_);
  const BytesView bytes = mapping_->bytes();
  std::uint64_t from = 0, to = header_.rows;
  while (from < to) {
    const std::uint64_t middle = from + (to - from) / 2;
    const DirectoryRow row = row_at(bytes, middle);
    const bool below =
        row.pid < query.pid || (row.pid == query.pid && !query.satisfied_by(row.end, row.last_created_at));
    (below ? from : to) = below ? middle + 1 : middle;
  }

  Found found{.row_index = from, .conclusive = from > 0 && row_at(bytes, from - 1).pid == query.pid};
  if (from == header_.rows) return found;
  const DirectoryRow row = row_at(bytes, from);
  if (row.pid == query.pid && row.first_offset <= query.offset) found.conclusive = true;
  return found;
}

}  // namespace queen::qlog::detail
