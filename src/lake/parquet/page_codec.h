// Compression and decompression of Parquet pages.
#pragma once

#include "base/bytes.h"
#include "base/result.h"
#include "lake/detail/zstd_parameters.h"
#include "lake/record_writer.h"

namespace queen::lake {

// Reuses one buffer, sized for the largest page so far. Not thread-safe.
class PageCompressor {
 public:
  // `codec` is zstd or snappy.
  explicit PageCompressor(Codec codec) : codec_(codec) {}
  // The result is valid until the next call. Errors: unavailable (out of memory).
  Result<BytesView> compress(BytesView plain);

 private:
  Result<std::size_t> compress_zstd(BytesView plain);

  const Codec codec_;
  ZstdContext zstd_{nullptr, ZSTD_freeCCtx};
  Bytes scratch_;
};

// Decompresses to exactly `plain_bytes` bytes, which the caller must bound. Errors: corrupt.
Result<Bytes> decompress_page(Codec codec, BytesView stored, std::size_t plain_bytes);

}  // namespace queen::lake
