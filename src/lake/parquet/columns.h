// Column writers (docs/formats/lake.md, "Parquet"). Each column chooses its own page boundaries. finish()
// appends the chunk to the object and resets the writer for the next row group.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/parquet/bounds.h"
#include "lake/parquet/chunk_pages.h"
#include "lake/parquet/rle_hybrid.h"

namespace queen::lake {

// Uses DELTA_BINARY_PACKED encoding.
class Int64Column {
 public:
  explicit Int64Column(PageCompressor& compressor) : pages_(compressor) {}
  void push(std::int64_t value);
  Result<ChunkInfo> finish(Bytes& object);

 private:
  void close_page();

  ChunkPages pages_;
  std::vector<std::int64_t> page_;
  Bytes packed_;
  Int64Bounds bounds_;
};

enum class Nulls : bool { never, allowed };

// Uses PLAIN encoding. Each value is copied once, into the page buffer.
class TextColumn {
 public:
  TextColumn(PageCompressor& compressor, Nulls nulls);
  void push(BytesView value);
  void push_null();
  Result<ChunkInfo> finish(Bytes& object);

 private:
  void flush_if_full(std::size_t value_bytes);
  void add_level(bool present);
  void close_page();
  // Writes the definition levels just before the values and returns their offset in `page_`.
  std::size_t write_levels();

  const std::size_t level_capacity_;  // worst-case size of the levels
  ChunkPages pages_;
  Bytes page_;    // space reserved for the levels, then the values
  Bytes levels_;  // one bit per row, 0 for null; nullable columns only
  std::uint32_t rows_ = 0, nulls_in_page_ = 0;
  std::uint64_t nulls_ = 0;
  TextBounds bounds_;
};

// Dictionary-encodes sorted names. Equal names are adjacent, so no lookup table is needed. Falls back to
// PLAIN for the rest of the chunk when the dictionary page is full.
class DictionaryColumn {
 public:
  explicit DictionaryColumn(PageCompressor& compressor) : pages_(compressor) {}
  void push(BytesView name);
  Result<ChunkInfo> finish(Bytes& object);

 private:
  bool add_to_dictionary(BytesView name);
  void push_plain(BytesView name);
  void close_page();

  ChunkPages pages_;
  Bytes dictionary_;  // PLAIN
  std::uint32_t names_ = 0;
  std::optional<std::string> last_;
  bool full_ = false;  // has fallen back to PLAIN
  std::uint32_t rows_ = 0;
  std::vector<Run> runs_;  // current page, if dictionary-encoded
  Bytes page_;             // current page, if PLAIN
  TextBounds bounds_;
};

}  // namespace queen::lake
