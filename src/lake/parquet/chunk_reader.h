// Column readers, which decode one page at a time. Input is untrusted, so pages larger than the writer can
// produce are rejected before decompression.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/parquet/columns.h"
#include "lake/parquet/parquet_meta.h"

namespace queen::lake {

struct DecompressedPage {
  PageInfo info;
  Bytes plain;
};

class PageReader {
 public:
  // `chunk` holds `rows` values and must outlive the reader.
  PageReader(Codec codec, BytesView chunk, std::uint64_t rows) : codec_(codec), rest_(chunk), rows_(rows) {}
  // Returns the next page. Errors: corrupt, including when no page is left.
  Result<DecompressedPage> next();
  // Checks that all values and bytes were consumed. Errors: corrupt.
  Status done() const;

 private:
  Codec codec_;
  BytesView rest_;
  std::uint64_t rows_;  // in the unread pages
};

class Int64Reader {
 public:
  explicit Int64Reader(PageReader pages) : pages_(pages) {}
  Result<std::int64_t> next();
  Status done() const { return pages_.done(); }

 private:
  PageReader pages_;
  std::vector<std::int64_t> values_;
  std::size_t at_ = 0;
};

class TextReader {
 public:
  TextReader(PageReader pages, Nulls nulls) : pages_(pages), nulls_(nulls) {}
  // Returns nullopt for null. The view is valid until the next call.
  Result<std::optional<BytesView>> next();
  Status done() const { return pages_.done(); }

 private:
  Status open_page();
  Status open_dictionary();
  Status open_levels();
  Result<BytesView> value();

  PageReader pages_;
  const Nulls nulls_;
  DecompressedPage page_;
  BytesView rest_;                      // unread PLAIN values of the page
  std::uint32_t row_ = 0;               // next row of the page
  std::vector<std::uint32_t> levels_;   // definition levels, if nullable
  std::vector<std::uint32_t> indices_;  // if the page is dictionary-encoded
  Bytes dictionary_;
  std::vector<BytesView> names_;  // views into dictionary_
};

}  // namespace queen::lake
