// Streaming decompression of JSONL objects.
#pragma once

#include <memory>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/record_writer.h"

namespace queen::lake {

class TextSource {
 public:
  virtual ~TextSource() = default;
  // Appends up to kTextBlockBytes of text. Returns false at the end. Errors: corrupt (damaged, truncated or
  // trailing bytes).
  virtual Result<bool> read(Bytes& to) = 0;
};
inline constexpr std::size_t kTextBlockBytes = 256 << 10;

// `codec` must be zstd, gzip or none, and `object` must outlive the source. The zstd window is limited to the
// size that the writer uses. Errors: unavailable (out of memory).
Result<std::unique_ptr<TextSource>> make_text_source(Codec codec, BytesView object);

}  // namespace queen::lake
