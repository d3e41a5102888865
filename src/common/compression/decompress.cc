#include "compression/decompress.h"

#include <fmt/format.h>
#include <lz4frame.h>
#include <snappy.h>
#include <zlib.h>
#include <zstd.h>

#include <algorithm>
#include <bit>
#include <optional>

#include "base/invariant.h"

namespace queen::compression {

// One format's decoder. A step is short, so that its cost is checked before much is spent.
class Decompressor::Decoder {
 public:
  struct Step {
    std::size_t consumed = 0, produced = 0;
    std::uint64_t cost = 0;
    bool ends_frame = false;
  };

  virtual ~Decoder() = default;
  // Prepares for a frame at the start of `input`, and returns how much of it that has consumed.
  virtual Result<std::size_t> begin_frame(BytesView input, const Limits& limits) = 0;
  // `out` is not empty. A step without any effect means that the input is truncated.
  virtual Result<Step> step(BytesView input, std::span<char> out) = 0;

  bool in_frame = false;
};

namespace {

constexpr std::uint64_t kFrameCost = 64;
constexpr std::uint64_t kTableBlockCost = 256;  // of a block that may bring its own entropy tables
constexpr std::uint64_t kPlainBlockCost = 4;
constexpr std::size_t kStepInputBytes = 256 << 10;

Error damaged(std::string_view why) {
  return {Errc::corrupt, fmt::format("the compressed data is damaged: {}", why)};
}

Error truncated() {
  return damaged("unexpected end of input");
}

Error too_much_output(std::uint64_t bytes_max) {
  return {Errc::full, fmt::format("more than {} bytes after decompression", bytes_max)};
}

class Inflater final : public Decompressor::Decoder {
 public:
  explicit Inflater(Format format) {
    if (inflateInit2(&stream_, format == Format::gzip ? 16 + MAX_WBITS : -MAX_WBITS) != Z_OK)
      throw std::bad_alloc();
  }
  Inflater(const Inflater&) = delete;
  ~Inflater() override { inflateEnd(&stream_); }

  Result<std::size_t> begin_frame(BytesView, const Limits&) override {
    inflateReset(&stream_);
    return std::size_t{0};
  }

  Result<Step> step(BytesView input, std::span<char> out) override {
    constexpr int kLastBlock = 64, kBetweenBlocks = 128;  // in z_stream::data_type
    const auto offered = static_cast<uInt>(std::min(input.size(), kStepInputBytes));
    const auto room = static_cast<uInt>(std::min<std::size_t>(out.size(), 1 << 30));
    stream_.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input.data()));
    stream_.avail_in = offered;
    stream_.next_out = reinterpret_cast<Bytef*>(out.data());
    stream_.avail_out = room;
    const int status = inflate(&stream_, Z_BLOCK);
    if (status != Z_OK && status != Z_STREAM_END && status != Z_BUF_ERROR)
      return damaged(stream_.msg != nullptr ? stream_.msg : zError(status));
    Step done{offered - stream_.avail_in, room - stream_.avail_out, 0, status == Z_STREAM_END};
    if (done.consumed > 0) last_byte_ = static_cast<std::uint8_t>(input[done.consumed - 1]);
    if ((stream_.data_type & kBetweenBlocks) == 0) return done;
    const bool dynamic =
        (stream_.data_type & kLastBlock) == 0 && next_is_dynamic(input.substr(done.consumed));
    done.cost = dynamic ? kTableBlockCost : kPlainBlockCost;
    return done;
  }

 private:
  // The third bit of a block is set if it has its own Huffman codes (RFC 1951, 3.2.3). The block begins with
  // the bits that zlib has left of the last byte.
  bool next_is_dynamic(BytesView rest) const {
    const unsigned bits =
        last_byte_ | (rest.empty() ? 0U : unsigned{static_cast<std::uint8_t>(rest[0])} << 8);
    return (bits >> (8 - (stream_.data_type & 7)) & 4) != 0;
  }

  z_stream stream_{};
  unsigned last_byte_ = 0;
};

// Its blocks have no tables, so the cost of the input bytes covers them.
class Lz4Decoder final : public Decompressor::Decoder {
 public:
  Lz4Decoder() {
    if (LZ4F_isError(LZ4F_createDecompressionContext(&context_, LZ4F_VERSION)) != 0) throw std::bad_alloc();
  }
  Lz4Decoder(const Lz4Decoder&) = delete;
  ~Lz4Decoder() override { LZ4F_freeDecompressionContext(context_); }

  Result<std::size_t> begin_frame(BytesView, const Limits&) override {
    LZ4F_resetDecompressionContext(context_);
    return std::size_t{0};
  }

  Result<Step> step(BytesView input, std::span<char> out) override {
    Step done{std::min(input.size(), kStepInputBytes), out.size()};
    const std::size_t status =
        LZ4F_decompress(context_, out.data(), &done.produced, input.data(), &done.consumed, nullptr);
    if (LZ4F_isError(status) != 0) return damaged(LZ4F_getErrorName(status));
    done.ends_frame = status == 0;
    return done;
  }

 private:
  LZ4F_dctx* context_ = nullptr;
};

// The header of a frame (RFC 8878, 3.1.1.1), or the whole of a skippable frame (3.1.2).
struct ZstdHeader {
  static constexpr std::size_t kWindowAt = 5, kBytesMax = 18;

  // Fails `in` unless a frame starts there.
  explicit ZstdHeader(ByteReader& in) {
    const auto magic = in.le<std::uint32_t>();
    skippable = (magic & ZSTD_MAGIC_SKIPPABLE_MASK) == ZSTD_MAGIC_SKIPPABLE_START;
    if (skippable) {
      in.sized32();
      return;
    }
    if (magic != ZSTD_MAGICNUMBER) in.fail();
    const unsigned flags = in.le<std::uint8_t>();
    has_window = (flags & 0x20) == 0;
    checksum_bytes = flags & 4;
    const unsigned dictionary_bytes = (1U << (flags & 3)) / 2;
    const unsigned size_bytes = flags >> 6 == 0 && has_window ? 0 : 1U << (flags >> 6);
    in.take((has_window ? 1 : 0) + dictionary_bytes + size_bytes);
  }

  bool skippable = false, has_window = false;
  std::size_t checksum_bytes = 0;
};

// RFC 8878, 3.1.1.2.
struct ZstdBlock {
  explicit ZstdBlock(ByteReader& in) {
    constexpr unsigned kRle = 1, kCompressed = 2;
    const unsigned low = in.le<std::uint16_t>();
    const unsigned header = low | unsigned{in.le<std::uint8_t>()} << 16;
    const unsigned type = header >> 1 & 3, size = header >> 3;
    in.take(type == kRle ? 1 : size);
    last = (header & 1) != 0;
    cost = type == kCompressed ? kTableBlockCost : kPlainBlockCost;
    output_bytes_max = type == kCompressed ? ZSTD_BLOCKSIZE_MAX : size;
  }

  bool last = false;
  std::uint64_t cost = 0, output_bytes_max = 0;
};

// Gives libzstd one block at a time.
class ZstdDecoder final : public Decompressor::Decoder {
 public:
  ZstdDecoder() {
    if (!context_) throw std::bad_alloc();
  }

  // libzstd allocates the window that the header declares, and streaming encoders declare a large one
  // whatever they compress. No match reaches before the start of the frame, so the header that libzstd gets
  // declares no more than the frame can yield.
  Result<std::size_t> begin_frame(BytesView input, const Limits& limits) override {
    ByteReader in(input);
    const ZstdHeader header(in);
    if (!in.ok()) return damaged("not a zstd frame");
    const std::size_t header_bytes = input.size() - in.left();
    skipped_ = header.skippable;
    if (skipped_) return header_bytes;
    checksum_bytes_ = header.checksum_bytes;
    block_left_ = 0;
    last_block_ = false;

    const std::uint64_t content_max = content_bytes_max(in, limits.window_bytes);
    if (const std::uint64_t declared = ZSTD_getFrameContentSize(input.data(), header_bytes);
        declared < ZSTD_CONTENTSIZE_ERROR) {
      if (declared > limits.output_bytes) return too_much_output(limits.output_bytes);
      if (declared > content_max && content_max <= limits.window_bytes)
        return damaged("a frame is shorter than its declared size");
    }
    char bytes[ZstdHeader::kBytesMax];
    input.copy(bytes, header_bytes);
    if (header.has_window) {
      // The decoder is up to one block ahead of the output, and a window also limits the size of a block.
      const std::uint64_t needed = std::min(content_max, limits.output_bytes) + ZSTD_BLOCKSIZE_MAX;
      const auto descriptor = static_cast<std::uint8_t>((std::bit_width(needed - 1) - 10) << 3);
      char& window = bytes[ZstdHeader::kWindowAt];
      window = static_cast<char>(std::min(static_cast<std::uint8_t>(window), descriptor));
    }
    ZSTD_DCtx_reset(context_.get(), ZSTD_reset_session_only);
    ZSTD_DCtx_setParameter(context_.get(), ZSTD_d_windowLogMax, std::countr_zero(limits.window_bytes));
    ZSTD_inBuffer source{bytes, header_bytes, 0};
    ZSTD_outBuffer nothing{nullptr, 0, 0};
    const std::size_t status = ZSTD_decompressStream(context_.get(), &nothing, &source);
    if (ZSTD_isError(status) != 0) return damaged(ZSTD_getErrorName(status));
    return source.pos;
  }

  Result<Step> step(BytesView input, std::span<char> out) override {
    if (skipped_) return Step{.ends_frame = true};
    std::uint64_t cost = 0;
    if (block_left_ == 0 && !last_block_) {
      ByteReader in(input);
      const ZstdBlock block(in);
      if (block.last) in.take(checksum_bytes_);
      if (!in.ok()) return truncated();
      block_left_ = input.size() - in.left();
      last_block_ = block.last;
      cost = block.cost;
    }
    ZSTD_inBuffer source{input.data(), block_left_, 0};
    ZSTD_outBuffer target{out.data(), out.size(), 0};
    const std::size_t status = ZSTD_decompressStream(context_.get(), &target, &source);
    if (ZSTD_isError(status) != 0) return damaged(ZSTD_getErrorName(status));
    block_left_ -= source.pos;
    return Step{source.pos, target.pos, cost, status == 0};
  }

 private:
  // What the blocks at `in` can yield at most, or some number above `enough`.
  static std::uint64_t content_bytes_max(ByteReader in, std::uint64_t enough) {
    std::uint64_t bytes = 0;
    for (bool last = false; !last && in.ok() && bytes <= enough;) {
      const ZstdBlock block(in);
      bytes += block.output_bytes_max;
      last = block.last;
    }
    return bytes;
  }

  std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context_{ZSTD_createDCtx(), ZSTD_freeDCtx};
  std::size_t block_left_ = 0, checksum_bytes_ = 0;
  bool last_block_ = false, skipped_ = false;
};

std::unique_ptr<Decompressor::Decoder> make_decoder(Format format) {
  INVARIANT(format != Format::snappy, "snappy cannot be read in pieces");
  if (format == Format::zstd) return std::make_unique<ZstdDecoder>();
  if (format == Format::lz4) return std::make_unique<Lz4Decoder>();
  return std::make_unique<Inflater>(format);
}

}  // namespace

Decompressor::Decompressor() = default;
Decompressor::~Decompressor() = default;

Status Decompressor::charge(std::uint64_t cost, std::size_t consumed, std::size_t produced) {
  credit_ += static_cast<std::int64_t>(produced) - static_cast<std::int64_t>(cost + consumed / 2);
  const bool paid = credit_ >= 0;
  plain_ &= credit_ >= kSharedAllowance / 2;
  // Output cannot be saved up for a long run of empty blocks.
  credit_ = std::clamp<std::int64_t>(credit_, 0, kSharedAllowance);
  return paid ? Status() : Status(too_costly());
}

void Decompressor::open(Format format, BytesView input, Limits limits) {
  std::unique_ptr<Decoder>& decoder = decoders_[static_cast<std::size_t>(format)];
  if (!decoder) decoder = make_decoder(format);
  decoder->in_frame = false;
  format_ = format;
  input_ = input;
  limits_ = limits;
  produced_ = 0;
  ended_ = false;
  plain_ = true;
  credit_ += kInputAllowance;
}

Result<std::size_t> Decompressor::read(std::span<char> out) {
  std::size_t size = 0;
  while (!ended_ && size < out.size()) {
    Decoder& decoder = *decoders_[static_cast<std::size_t>(format_)];
    if (!decoder.in_frame) {
      const auto begun = decoder.begin_frame(input_, limits_);
      if (!begun) return begun.error();
      if (const Status paid = charge(kFrameCost, *begun, 0); !paid) return paid.error();
      input_.remove_prefix(*begun);
    }
    const auto step = decoder.step(input_, out.subspan(size));
    if (!step) return step.error();
    if (step->consumed + step->produced + step->cost == 0 && !step->ends_frame) return truncated();
    if (const Status paid = charge(step->cost, step->consumed, step->produced); !paid) return paid.error();
    input_.remove_prefix(step->consumed);
    size += step->produced;
    produced_ += step->produced;
    if (produced_ > limits_.output_bytes) return too_much_output(limits_.output_bytes);
    decoder.in_frame = !step->ends_frame;
    ended_ = step->ends_frame && input_.empty();
    if (!step->ends_frame || ended_) continue;
    if (limits_.one_frame) return damaged("trailing bytes after the frame");
    plain_ = false;
  }
  return size;
}

Result<Bytes> Decompressor::decompress(Format format, BytesView input, Limits limits, Reserve reserve) {
  // A zstd window fills up with a copy of the output, which `reserve` does not cover.
  constexpr std::size_t kKeptAfterBytesMax = 1 << 20;
  if (format == Format::snappy) return decompress_snappy(input, limits.output_bytes, reserve);
  open(format, input, limits);
  const auto read_all = [&]() -> Result<Bytes> {
    Bytes out;
    while (!ended_) {
      const std::size_t size = out.size();
      const std::size_t wanted = std::max(size, std::min(4 * input.size() + 1024, kKeptAfterBytesMax));
      const std::size_t more = std::min(wanted - 1, limits.output_bytes - size) + 1;
      if (const Status reserved = reserve(more); !reserved) return reserved.error();
      out.resize(size + more);
      const auto got = read(std::span(out).subspan(size));
      if (!got) return got.error();
      out.resize(size + *got);
    }
    return out;
  };
  Result<Bytes> out = read_all();
  ended_ = true;
  if (produced_ > kKeptAfterBytesMax) decoders_[static_cast<std::size_t>(format)].reset();
  return out;
}

Result<Bytes> Decompressor::decompress(Format format, BytesView input, Limits limits) {
  return decompress(format, input, limits, [](std::size_t) { return Status(); });
}

// The framing is a header of 16 bytes, and then blocks that each follow their size.
Result<Bytes> Decompressor::decompress_snappy(BytesView input, std::uint64_t bytes_max, Reserve reserve) {
  constexpr std::size_t kExpansionMax = 22;  // the longest copy has 64 bytes, and takes 3
  credit_ += kInputAllowance;
  plain_ = true;
  const bool framed = input.starts_with("\x82SNAPPY");
  ByteReader in(input);
  in.take(framed ? 16 : 0);
  Bytes out;
  while (!in.done()) {
    const BytesView block = in.take(framed ? in.be<std::uint32_t>() : in.left());
    std::size_t size = 0;
    if (!in.ok() || !snappy::GetUncompressedLength(block.data(), block.size(), &size)) return truncated();
    if (size > bytes_max - out.size()) return too_much_output(bytes_max);
    if (size > kExpansionMax * block.size()) return damaged("a block is shorter than its declared size");
    if (const Status paid = charge(kPlainBlockCost, block.size(), size); !paid) return paid.error();
    if (const Status reserved = reserve(size); !reserved) return reserved.error();
    out.resize(out.size() + size);
    if (!snappy::RawUncompress(block.data(), block.size(), out.data() + out.size() - size))
      return damaged("invalid snappy block");
  }
  return out;
}

Error too_costly() {
  return {Errc::corrupt,
          "the compressed data has too many frames or blocks for its content; flush the encoder less often"};
}

std::uint64_t zstd_cost(BytesView input) {
  constexpr std::uint64_t kUnknownByteCost = kTableBlockCost / 16;  // about the smallest block with tables
  std::uint64_t cost = 0;
  for (ByteReader in(input); !in.done();) {
    const std::size_t left = in.left();
    const ZstdHeader header(in);
    cost += kFrameCost;
    for (bool last = header.skippable; !last && in.ok();) {
      const ZstdBlock block(in);
      cost += block.cost;
      last = block.last;
    }
    in.take(header.checksum_bytes);
    if (!in.ok()) return cost + left * kUnknownByteCost;
  }
  return cost;
}

}  // namespace queen::compression
