// Streaming compression of JSONL text. Every parameter that affects the output is pinned
// (docs/formats/lake.md, "Codecs").
#pragma once

#include <memory>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/record_writer.h"

namespace queen::lake {

// Builds one object, holding the output so far and the codec's window. Single use; not thread-safe. Piece
// boundaries can affect the output, so they must depend only on the records.
class TextEncoder {
 public:
  virtual ~TextEncoder() = default;
  // Consumes and clears a non-final piece of at least kPieceBytes. Errors: unavailable (out of memory).
  virtual Status add(Bytes& piece) = 0;
  // Returns the object. `last` may be empty only if it is the only piece. Errors: as add().
  virtual Result<Bytes> finish(Bytes last) = 0;
};

// A piece is closed by the first record that reaches this size.
inline constexpr std::size_t kPieceBytes = 4 << 20;

// `codec` must be zstd, gzip or none.
std::unique_ptr<TextEncoder> make_text_encoder(Codec codec);

}  // namespace queen::lake
