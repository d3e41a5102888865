#include "kafka/protocol/compression.h"

#include <fmt/format.h>
#include <lz4frame.h>
#include <snappy.h>
#include <zlib.h>
#include <zstd.h>

#include <memory>

namespace queen::kafka {
namespace {

constexpr int kGzipWindowBits = 16 + MAX_WBITS;

// The CRC has matched, so sending the batch again would not help.
Failure damaged_compression() {
  return {Code::invalid_record, "the records cannot be decompressed"};
}

Failure expands_too_much(std::size_t bytes_max) {
  return {Code::message_too_large,
          fmt::format("the records have more than {} bytes after decompression; send smaller batches",
                      bytes_max)};
}

struct DecompressStep {
  std::size_t consumed, produced;
  bool failed, ends_frame;
};

// The input may have several frames.
Reply<Bytes> decompress_stream(BytesView input, std::size_t bytes_max, ReserveBytes reserve,
                               FunctionRef<DecompressStep(BytesView, std::span<char>)> advance) {
  Bytes out;
  for (std::size_t size = 0;;) {
    if (size == out.size()) {
      const std::size_t more = std::min(std::max(size, 4 * input.size() + 1024), bytes_max + 1 - size);
      if (const auto reserved = reserve(more); !reserved) return reserved.error();
      out.resize(size + more);
    }
    const DecompressStep step = advance(input, std::span(out).subspan(size));
    if (step.failed) return damaged_compression();
    input.remove_prefix(step.consumed);
    size += step.produced;
    if (size > bytes_max) return expands_too_much(bytes_max);
    if (step.ends_frame && input.empty()) {
      out.resize(size);
      return out;
    }
    if (step.consumed + step.produced == 0) return damaged_compression();
  }
}

Reply<Bytes> decompress_gzip(BytesView input, std::size_t bytes_max, ReserveBytes reserve) {
  z_stream stream{};
  if (inflateInit2(&stream, kGzipWindowBits) != Z_OK) throw std::bad_alloc();
  const std::unique_ptr<z_stream, decltype(&inflateEnd)> owner(&stream, inflateEnd);
  return decompress_stream(input, bytes_max, reserve, [&](BytesView in, std::span<char> out) {
    stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(in.data()));
    stream.avail_in = static_cast<uInt>(in.size());
    stream.next_out = reinterpret_cast<Bytef*>(out.data());
    stream.avail_out = static_cast<uInt>(out.size());
    const int status = inflate(&stream, Z_NO_FLUSH);
    if (status == Z_STREAM_END) inflateReset(&stream);
    return DecompressStep{in.size() - stream.avail_in, out.size() - stream.avail_out,
                          status != Z_OK && status != Z_STREAM_END, status == Z_STREAM_END};
  });
}

Reply<Bytes> decompress_lz4(BytesView input, std::size_t bytes_max, ReserveBytes reserve) {
  LZ4F_dctx* context = nullptr;
  if (LZ4F_isError(LZ4F_createDecompressionContext(&context, LZ4F_VERSION)) != 0) throw std::bad_alloc();
  const std::unique_ptr<LZ4F_dctx, decltype(&LZ4F_freeDecompressionContext)> owner(
      context, LZ4F_freeDecompressionContext);
  return decompress_stream(input, bytes_max, reserve, [&](BytesView in, std::span<char> out) {
    std::size_t consumed = in.size(), produced = out.size();
    const std::size_t status = LZ4F_decompress(context, out.data(), &produced, in.data(), &consumed, nullptr);
    return DecompressStep{consumed, produced, LZ4F_isError(status) != 0, status == 0};
  });
}

Reply<Bytes> decompress_zstd(BytesView input, std::size_t bytes_max, ReserveBytes reserve) {
  const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(ZSTD_createDCtx(), ZSTD_freeDCtx);
  if (!context) throw std::bad_alloc();
  return decompress_stream(input, bytes_max, reserve, [&](BytesView in, std::span<char> out) {
    ZSTD_inBuffer source{in.data(), in.size(), 0};
    ZSTD_outBuffer target{out.data(), out.size(), 0};
    const std::size_t status = ZSTD_decompressStream(context.get(), &target, &source);
    return DecompressStep{source.pos, target.pos, ZSTD_isError(status) != 0, status == 0};
  });
}

// The framing is a header of 16 bytes, and then blocks that each follow their size.
Reply<Bytes> decompress_snappy(BytesView input, std::size_t bytes_max, ReserveBytes reserve) {
  const bool framed = input.starts_with("\x82SNAPPY");
  ByteReader in(input);
  in.take(framed ? 16 : 0);
  Bytes out;
  while (!in.done()) {
    const BytesView block = in.take(framed ? in.be<std::uint32_t>() : in.left());
    std::size_t size = 0;
    if (!in.ok() || !snappy::GetUncompressedLength(block.data(), block.size(), &size))
      return damaged_compression();
    if (size > bytes_max - out.size()) return expands_too_much(bytes_max);
    if (const auto reserved = reserve(size); !reserved) return reserved.error();
    out.resize(out.size() + size);
    if (!snappy::RawUncompress(block.data(), block.size(), out.data() + out.size() - size))
      return damaged_compression();
  }
  return out;
}

// Returns the size of the result, or SIZE_MAX if it does not fit.
std::size_t compress_gzip(BytesView input, Bytes& out) {
  constexpr int kMemoryLevel = 8;
  z_stream stream{};
  if (deflateInit2(&stream, Z_BEST_SPEED, Z_DEFLATED, kGzipWindowBits, kMemoryLevel, Z_DEFAULT_STRATEGY) !=
      Z_OK)
    throw std::bad_alloc();
  const std::unique_ptr<z_stream, decltype(&deflateEnd)> owner(&stream, deflateEnd);
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input.data()));
  stream.avail_in = static_cast<uInt>(input.size());
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  return deflate(&stream, Z_FINISH) == Z_STREAM_END ? stream.total_out : SIZE_MAX;
}

}  // namespace

std::optional<Bytes> compress(Compression compression, BytesView input) {
  Bytes out;
  std::size_t size = SIZE_MAX;  // the error codes of lz4 and zstd are close to this
  if (compression == Compression::gzip) {
    out.resize(input.size());
    size = compress_gzip(input, out);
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

Reply<Bytes> decompress(Compression compression, BytesView input, std::size_t bytes_max,
                        ReserveBytes reserve) {
  switch (compression) {
    case Compression::gzip:
      return decompress_gzip(input, bytes_max, reserve);
    case Compression::snappy:
      return decompress_snappy(input, bytes_max, reserve);
    case Compression::lz4:
      return decompress_lz4(input, bytes_max, reserve);
    case Compression::zstd:
      return decompress_zstd(input, bytes_max, reserve);
    case Compression::none:
      break;
  }
  return Bytes(input);
}

}  // namespace queen::kafka
