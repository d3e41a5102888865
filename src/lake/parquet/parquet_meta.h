// Encodes and decodes Parquet page headers and footers (docs/formats/lake.md, "Parquet"). Thrift is confined
// to the .cc file, because it is slow to compile and throws exceptions.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/record_writer.h"

namespace queen::lake {

inline constexpr BytesView kMagic = "PAR1";  // at both ends of a file

// In the order of the schema.
enum class Column : std::uint8_t { partition, offset, transaction_id, ts, payload };
inline constexpr std::size_t kColumns = 5;
inline constexpr std::array<Column, kColumns> kAllColumns = {
    Column::partition, Column::offset, Column::transaction_id, Column::ts, Column::payload};
std::string_view name_of(Column column);

// Values defined by the Parquet specification.
enum class Encoding : std::int32_t { plain = 0, rle = 3, delta_binary_packed = 5, rle_dictionary = 8 };
enum class PageType : std::int32_t { data = 0, dictionary = 2 };

inline constexpr std::uint64_t kRowGroupRowsMax = 100'000;
inline constexpr std::uint64_t kRowGroupBytesMax = 512ULL << 20;
inline constexpr std::uint32_t kPageRowsMax = 20'000;
inline constexpr std::size_t kPageBytesMax = 1 << 20;  // a larger value gets its own page
// A log entry has at most 96 MiB, and JSON escaping expands a byte to at most six.
inline constexpr std::size_t kValueBytesMax = 640 << 20;

struct PageInfo {
  PageType type = PageType::data;
  Encoding encoding = Encoding::plain;
  std::uint32_t values = 0;
  std::uint32_t plain_bytes = 0;   // before compression
  std::uint32_t stored_bytes = 0;  // after compression, without the header
};
void append_page_header(Bytes& to, const PageInfo& page);
// Parses the header at the start of `bytes` and returns it with its encoded size. Errors: corrupt.
Result<std::pair<PageInfo, std::size_t>> read_page_header(BytesView bytes);

// A PLAIN-encoded minimum or maximum. Unset if all values are null or no truncated upper bound exists.
struct Bound {
  std::optional<std::string> value;
  bool exact = true;  // false if truncated
};
struct ChunkInfo {
  std::uint64_t values = 0;  // nulls included
  std::uint64_t nulls = 0;
  std::uint64_t plain_bytes = 0;            // pages before compression, with their headers
  std::uint64_t stored_bytes = 0;           // pages after compression, with their headers
  std::uint64_t at = 0;                     // file offset of the first page
  std::uint64_t dictionary_page_bytes = 0;  // with its header; 0: the chunk has none
  std::uint32_t dictionary_data_pages = 0;  // dictionary-encoded data pages
  std::uint32_t other_data_pages = 0;
  Bound min, max;
};
struct RowGroupInfo {
  std::uint64_t rows = 0;
  std::array<ChunkInfo, kColumns> chunks;
};
struct FileInfo {
  Codec codec = Codec::zstd;  // zstd or snappy, in every column
  Origin origin;
  std::vector<RowGroupInfo> row_groups;
};

// Returns the footer without the trailing length and magic.
Bytes encode_footer(const FileInfo& file);

// The part of a footer that is needed to read the records.
struct ChunkLocation {
  std::uint64_t at = 0;
  std::uint64_t stored_bytes = 0;
};
struct RowGroupLocation {
  std::uint64_t rows = 0;
  std::array<ChunkLocation, kColumns> chunks;
};
struct FileLayout {
  Codec codec = Codec::zstd;
  std::vector<RowGroupLocation> row_groups;
};
// Accepts only footers with Queen's schema, one codec, 1 to kRowGroupRowsMax rows per group and all chunks
// within the first `pages_end` bytes. Memory use is a small multiple of the footer size. Errors: corrupt.
Result<FileLayout> decode_footer(BytesView footer, std::uint64_t pages_end);

}  // namespace queen::lake
