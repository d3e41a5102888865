// Compresses a buffer with gzip (RFC 1952).
#pragma once

#include <cstdint>

#include "base/bytes.h"

namespace queen::compression {

// Returns one member without a name or a time. `input` is below 2 GiB. `level` is from 1, the fastest, to 9.
Bytes gzip(BytesView input, int level);

// A piece of a member that is compressed by itself, so that it can be used in many.
struct GzipPiece {
  static GzipPiece of(BytesView input, int level);

  Bytes blocks;
  std::uint32_t crc = 0, input_bytes = 0;
};

class GzipJoiner {
 public:
  void add(const GzipPiece& piece);
  // Returns one member with the inputs of all pieces, without a name or a time.
  Bytes finish() &&;

 private:
  Bytes member_{"\x1f\x8b\x08\0\0\0\0\0\0\xff", 10};
  std::uint32_t crc_ = 0, input_bytes_ = 0;
};

}  // namespace queen::compression
