#include "compression/gzip.h"

#include <zlib.h>

#include <memory>

#include "base/invariant.h"

namespace queen::compression {

Bytes gzip(BytesView input, int level) {
  constexpr int kWindowBitsWithHeader = 16 + MAX_WBITS, kMemoryLevel = 8;
  z_stream stream{};
  if (deflateInit2(&stream, level, Z_DEFLATED, kWindowBitsWithHeader, kMemoryLevel, Z_DEFAULT_STRATEGY) !=
      Z_OK)
    throw std::bad_alloc();
  const std::unique_ptr<z_stream, decltype(&deflateEnd)> owner(&stream, deflateEnd);
  Bytes out(deflateBound(&stream, input.size()), '\0');
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input.data()));
  stream.avail_in = static_cast<uInt>(input.size());
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  const int result = deflate(&stream, Z_FINISH);
  INVARIANT(result == Z_STREAM_END, "deflate returned {} within its own bound", result);
  out.resize(stream.total_out);
  return out;
}

}  // namespace queen::compression
