#include "record_batch/compression.h"

#include <lz4frame.h>
#include <snappy.h>
#include <zstd.h>

#include "compression/gzip.h"

namespace queen::record_batch {
namespace {

// The Java client requires independent blocks and no dictionary, and takes an empty block for the end.
bool is_portable_lz4(ByteReader in) {
  constexpr unsigned kDictionary = 1, kContentSize = 8, kBlockChecksums = 0x10, kIndependent = 0x20;
  if (in.le<std::uint32_t>() != LZ4F_MAGICNUMBER) return false;
  const unsigned flags = in.le<std::uint8_t>();
  if ((flags & (kIndependent | kDictionary)) != kIndependent) return false;
  in.take((flags & kContentSize) != 0 ? 10 : 2);
  while (const auto size = in.le<std::uint32_t>()) {
    if ((size & INT32_MAX) == 0) return false;
    in.take((size & INT32_MAX) + ((flags & kBlockChecksums) != 0 ? 4 : 0));
  }
  return in.ok();
}

// By default, libzstd refuses a window above 128 MiB (RFC 8878, 3.1.1.1).
bool is_portable_zstd(ByteReader in) {
  constexpr unsigned kSingleSegment = 0x20, kWindowDescriptorMax = (27 - 10) << 3;
  return in.le<std::uint32_t>() == ZSTD_MAGICNUMBER &&
         ((in.le<std::uint8_t>() & kSingleSegment) != 0 || in.le<std::uint8_t>() <= kWindowDescriptorMax);
}

}  // namespace

compression::Format format_of(Compression codec) {
  using compression::Format;
  if (codec == Compression::gzip) return Format::gzip;
  if (codec == Compression::snappy) return Format::snappy;
  return codec == Compression::lz4 ? Format::lz4 : Format::zstd;
}

bool is_portable(Compression codec, BytesView input) {
  constexpr BytesView kSnappyJavaHeader{"\x82SNAPPY\0\0\0\0\1\0\0\0\1", 16};
  if (codec == Compression::lz4) return is_portable_lz4(ByteReader(input));
  if (codec == Compression::zstd) return is_portable_zstd(ByteReader(input));
  return codec != Compression::snappy || !input.starts_with("\x82SNAPPY") ||
         input.starts_with(kSnappyJavaHeader);
}

std::optional<Bytes> compress(Compression compression, BytesView input) {
  Bytes out;
  std::size_t size = SIZE_MAX;  // the error codes of lz4 and zstd are close to this
  if (compression == Compression::gzip) {
    out = queen::compression::gzip(input, 1);
    size = out.size();
  } else if (compression == Compression::snappy) {
    size = snappy::Compress(input.data(), input.size(), &out);
  } else if (compression == Compression::lz4) {
    LZ4F_preferences_t preferences{};
    preferences.frameInfo.blockMode = LZ4F_blockIndependent;  // the Java client reads no other
    out.resize(LZ4F_compressFrameBound(input.size(), &preferences));
    size = LZ4F_compressFrame(out.data(), out.size(), input.data(), input.size(), &preferences);
  } else if (compression == Compression::zstd) {
    out.resize(input.size());
    size = ZSTD_compress(out.data(), out.size(), input.data(), input.size(), 1);
  }
  if (size >= input.size()) return std::nullopt;
  out.resize(size);
  return out;
}

}  // namespace queen::record_batch
