#include "compression/gzip.h"

#include <zlib.h>

#include <memory>

#include "base/invariant.h"

namespace queen::compression {
namespace {

Bytes deflated(BytesView input, int level, int window_bits, int flush) {
  constexpr int kMemoryLevel = 8;
  constexpr std::size_t kFlushBytesMax = 16;
  z_stream stream{};
  if (deflateInit2(&stream, level, Z_DEFLATED, window_bits, kMemoryLevel, Z_DEFAULT_STRATEGY) != Z_OK)
    throw std::bad_alloc();
  const std::unique_ptr<z_stream, decltype(&deflateEnd)> owner(&stream, deflateEnd);
  Bytes out(deflateBound(&stream, input.size()) + kFlushBytesMax, '\0');
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input.data()));
  stream.avail_in = static_cast<uInt>(input.size());
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  const int result = deflate(&stream, flush);
  INVARIANT(result == (flush == Z_FINISH ? Z_STREAM_END : Z_OK) && stream.avail_out > 0,
            "deflate returned {} within its own bound", result);
  out.resize(stream.total_out);
  return out;
}

}  // namespace

Bytes gzip(BytesView input, int level) {
  constexpr int kWindowBitsWithHeader = 16 + MAX_WBITS;
  return deflated(input, level, kWindowBitsWithHeader, Z_FINISH);
}

// The flush ends the blocks at a byte, and marks none as the last.
GzipPiece GzipPiece::of(BytesView input, int level) {
  constexpr int kWindowBitsWithoutHeader = -MAX_WBITS;
  const auto crc = crc32_z(0, reinterpret_cast<const Bytef*>(input.data()), input.size());
  GzipPiece piece{.blocks = deflated(input, level, kWindowBitsWithoutHeader, Z_SYNC_FLUSH),
                  .crc = static_cast<std::uint32_t>(crc),
                  .input_bytes = static_cast<std::uint32_t>(input.size())};
  piece.blocks.shrink_to_fit();
  return piece;
}

void GzipJoiner::add(const GzipPiece& piece) {
  member_ += piece.blocks;
  crc_ = static_cast<std::uint32_t>(crc32_combine(crc_, piece.crc, piece.input_bytes));
  input_bytes_ += piece.input_bytes;
}

Bytes GzipJoiner::finish() && {
  constexpr BytesView kEmptyLastBlock{"\x03\0", 2};
  member_ += kEmptyLastBlock;
  append_le(member_, crc_);
  append_le(member_, input_bytes_);
  return std::move(member_);
}

}  // namespace queen::compression
