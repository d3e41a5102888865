// Buffers the compressed pages of one column chunk until its row group is closed.
#pragma once

#include <optional>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/parquet/page_codec.h"
#include "lake/parquet/parquet_meta.h"

namespace queen::lake {

class ChunkPages {
 public:
  // `compressor` is shared by the columns of a file and must outlive this object.
  explicit ChunkPages(PageCompressor& compressor) : compressor_(compressor) {}

  // Compresses `plain` into a data page of `values` rows. Errors are deferred until finish().
  void add_data(Encoding encoding, std::uint32_t values, BytesView plain);
  // Appends the dictionary page, if any, and the data pages to `object`, then resets. The returned metadata
  // lacks bounds and the null count. Errors: unavailable.
  Result<ChunkInfo> finish(Bytes& object, BytesView dictionary, std::uint32_t dictionary_values);

 private:
  // Appends a header and its page, and updates the chunk's sizes.
  void append(Bytes& to, PageInfo page, BytesView plain);

  PageCompressor& compressor_;
  Bytes pages_;
  ChunkInfo info_;
  std::optional<Error> failed_;
};

}  // namespace queen::lake
