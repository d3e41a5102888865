// Streams that real encoders write must decode, and streams that only cost time or memory must not.
#include "compression/decompress.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <lz4frame.h>
#include <snappy.h>
#include <zlib.h>
#include <zstd.h>

#include "base/text.h"

namespace queen::compression {
namespace {

using ::testing::HasSubstr;

constexpr Format kFormats[] = {Format::deflate, Format::gzip, Format::lz4, Format::snappy, Format::zstd};

Bytes repeated(BytesView piece, std::size_t times) {
  Bytes out;
  while (times-- > 0) out += piece;
  return out;
}

Bytes from_hex(std::string_view hex) {
  return hex_decode(hex).value();
}

// Lines of about 50 bytes, which compress by half.
std::vector<Bytes> lines(std::size_t count) {
  std::vector<Bytes> out;
  for (std::uint64_t i = 0; i < count; ++i)
    out.push_back(fmt::format("{{\"id\":{},\"name\":\"{:x}\",\"ok\":true}}\n", i, i * 0x9E3779B97F4A7C15));
  return out;
}

Bytes joined(const std::vector<Bytes>& pieces) {
  Bytes out;
  for (const Bytes& piece : pieces) out += piece;
  return out;
}

// Flushes after each piece.
Bytes deflated(Format format, const std::vector<Bytes>& pieces) {
  z_stream stream{};
  deflateInit2(&stream, 1, Z_DEFLATED, format == Format::gzip ? 31 : -15, 8, Z_DEFAULT_STRATEGY);
  Bytes out(2 * joined(pieces).size() + 32 * pieces.size() + 64, '\0');
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  for (const Bytes& piece : pieces) {
    stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(piece.data()));
    stream.avail_in = static_cast<uInt>(piece.size());
    deflate(&stream, Z_SYNC_FLUSH);
  }
  EXPECT_EQ(deflate(&stream, Z_FINISH), Z_STREAM_END);
  out.resize(stream.total_out);
  deflateEnd(&stream);
  return out;
}

// Like the Java client's frames, it has no content size. Flushes after each piece.
Bytes zstd_stream(const std::vector<Bytes>& pieces, int window_log) {
  const std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context(ZSTD_createCCtx(), ZSTD_freeCCtx);
  ZSTD_CCtx_setParameter(context.get(), ZSTD_c_windowLog, window_log);
  ZSTD_CCtx_setParameter(context.get(), ZSTD_c_checksumFlag, 1);
  Bytes out(2 * joined(pieces).size() + 32 * pieces.size() + 64, '\0');
  ZSTD_outBuffer target{out.data(), out.size(), 0};
  for (const Bytes& piece : pieces) {
    ZSTD_inBuffer source{piece.data(), piece.size(), 0};
    EXPECT_EQ(ZSTD_compressStream2(context.get(), &target, &source, ZSTD_e_flush), 0U);
  }
  EXPECT_EQ(ZSTD_endStream(context.get(), &target), 0U);
  out.resize(target.pos);
  return out;
}

Bytes compressed(Format format, const Bytes& text) {
  Bytes out(2 * text.size() + 1024, '\0');
  if (format == Format::snappy)
    snappy::Compress(text.data(), text.size(), &out);
  else if (format == Format::lz4)
    out.resize(LZ4F_compressFrame(out.data(), out.size(), text.data(), text.size(), nullptr));
  else if (format == Format::zstd)
    out.resize(ZSTD_compress(out.data(), out.size(), text.data(), text.size(), 1));
  else
    out = deflated(format, {text});
  return out;
}

// The output, or the error.
std::string outcome(Format format, BytesView input, Limits limits = {}) {
  const auto out = Decompressor().decompress(format, input, limits);
  return out ? *out : "error: " + out.error().what;
}

TEST(Decompressor, ReadsWhatTheLibrariesWrite) {
  Decompressor shared;
  for (const Bytes& text : {Bytes(), Bytes("x"), joined(lines(50'000)), Bytes(5 << 20, 'z')}) {
    for (const Format format : kFormats) {
      const Bytes input = compressed(format, text);
      std::size_t reserved = 0;
      const auto out = shared.decompress(format, input, {text.size()}, [&](std::size_t more) {
        reserved += more;
        return Status();
      });
      ASSERT_TRUE(out) << out.error().what;
      EXPECT_TRUE(*out == text);
      EXPECT_GE(reserved, text.size());
      EXPECT_LE(reserved, text.size() + 1);
      if (text.empty()) continue;
      EXPECT_EQ(shared.decompress(format, input, {text.size() - 1}).error().code, Errc::full);
    }
  }
}

TEST(Decompressor, ReadsInPiecesOfAnySize) {
  const Bytes text = joined(lines(6000));
  for (const Format format : {Format::deflate, Format::gzip, Format::lz4, Format::zstd}) {
    const Bytes input = format == Format::zstd ? zstd_stream({text}, 21) : compressed(format, text);
    for (const std::size_t size : {std::size_t{7}, std::size_t{128 << 10}, text.size()}) {
      Decompressor decompressor;
      decompressor.open(format, input, {.one_frame = true});
      Bytes out, piece(size, '\0');
      while (const std::size_t got = decompressor.read(piece).value()) out.append(piece, 0, got);
      EXPECT_TRUE(out == text);
    }
  }
}

TEST(Decompressor, RejectsEveryTruncation) {
  Decompressor shared;
  for (const Format format : kFormats) {
    const Bytes input = compressed(format, joined(lines(20)));
    for (std::size_t size = format == Format::snappy ? 1 : 0; size < input.size(); ++size)
      EXPECT_FALSE(shared.decompress(format, BytesView(input).substr(0, size), {})) << size;
    EXPECT_TRUE(shared.decompress(format, input, {}));
  }
}

TEST(Decompressor, JoinsFramesUnlessOneIsExpected) {
  for (const Format format : {Format::gzip, Format::lz4, Format::zstd}) {
    const Bytes input = compressed(format, "a") + compressed(format, "b");
    EXPECT_EQ(outcome(format, input), "ab");
    EXPECT_THAT(outcome(format, input, {.one_frame = true}), HasSubstr("trailing bytes"));
  }
  EXPECT_EQ(outcome(Format::zstd, from_hex("502a4d1801000000ff") + compressed(Format::zstd, "a")), "a");
}

TEST(Decompressor, AdmitsAFlushAfterEachRecord) {
  for (const auto& records : {lines(50'000), std::vector<Bytes>(100'000, "seven b")})
    EXPECT_TRUE(outcome(Format::gzip, deflated(Format::gzip, records)) == joined(records));
  EXPECT_TRUE(outcome(Format::zstd, zstd_stream(lines(5000), 21)) == joined(lines(5000)));
}

TEST(Decompressor, SmallInputsNeverUseUpTheAllowance) {
  const Bytes text = joined(lines(3));
  for (const Format format : kFormats) {
    const Bytes input = compressed(format, text);
    Decompressor shared;
    for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(shared.decompress(format, input, {})) << i;
  }
}

// A limit of 1 MiB on the window shows that the declared 128 MiB are not allocated.
TEST(Decompressor, TakesNoLargerWindowThanTheContentNeeds) {
  const Bytes small = joined(lines(5000)), large = joined(lines(50'000));
  EXPECT_TRUE(outcome(Format::zstd, zstd_stream({small}, 27), {.window_bytes = 1 << 20}) == small);
  const Bytes far_match = zstd_stream({large, large.substr(0, 100'000)}, 27);
  EXPECT_TRUE(outcome(Format::zstd, far_match) == large + large.substr(0, 100'000));
  EXPECT_THAT(outcome(Format::zstd, far_match, {.window_bytes = 1 << 20}), HasSubstr("too much memory"));
}

TEST(Decompressor, DoesNotBelieveADeclaredSize) {
  EXPECT_THAT(outcome(Format::zstd, from_hex("28b52ffda000000004010000")), HasSubstr("declared size"));
  EXPECT_THAT(outcome(Format::snappy, from_hex("808080200061")), HasSubstr("declared size"));
}

TEST(Decompressor, RejectsStreamsThatYieldNothing) {
  const Bytes gzip = from_hex("1f8b08000000000000ff"), zstd = from_hex("28b52ffd0088");
  const Bytes two_dynamic_blocks = from_hex("04c0810800000000207feb43001c880000000000f2b73e");
  const struct {
    Format format;
    Bytes head, piece;
  } streams[] = {
      {Format::gzip, gzip, two_dynamic_blocks},
      {Format::deflate, "", two_dynamic_blocks},
      {Format::gzip, gzip, from_hex("0208208000")},  // four fixed blocks
      {Format::gzip, gzip, from_hex("000000ffff")},  // a stored block
      {Format::gzip, "", compressed(Format::gzip, "")},
      {Format::zstd, zstd, from_hex("000000")},        // a raw block
      {Format::zstd, zstd, from_hex("1c0000040000")},  // a compressed block
      {Format::zstd, "", zstd + from_hex("010000")},
      {Format::zstd, "", from_hex("502a4d1800000000")},  // a skippable frame
      {Format::lz4, "", compressed(Format::lz4, "")},
      {Format::lz4, "", from_hex("502a4d1800000000")},
      {Format::lz4, from_hex("04224d18604082"), from_hex("0100000000")},
      {Format::snappy, Bytes("\x82SNAPPY") + Bytes(9, '\0'), from_hex("0000000100")},
  };
  for (const auto& [format, head, piece] : streams) {
    const Bytes input = head + repeated(piece, (6 << 20) / piece.size());
    EXPECT_THAT(outcome(format, input), HasSubstr("too many frames or blocks")) << hex_lower(piece);
  }
  // Few enough bytes to be admitted if these blocks were taken for cheap ones.
  EXPECT_THAT(outcome(Format::gzip, gzip + repeated(two_dynamic_blocks, 5000)), HasSubstr("too many"));
}

TEST(Decompressor, InputsShareTheAllowance) {
  const Bytes input = repeated(compressed(Format::zstd, ""), 1000);
  Decompressor shared;
  int admitted = 0;
  for (int i = 0; i < 100; ++i) admitted += shared.decompress(Format::zstd, input, {}) ? 1 : 0;
  EXPECT_GT(admitted, 10);
  EXPECT_LT(admitted, 50);
  EXPECT_TRUE(shared.decompress(Format::zstd, compressed(Format::zstd, joined(lines(3))), {}));
}

TEST(ZstdCost, CountsBlocksAndUnknownBytes) {
  EXPECT_LT(zstd_cost(compressed(Format::zstd, joined(lines(50'000)))), 16'000U);
  EXPECT_GT(zstd_cost(zstd_stream(lines(1000), 21)), 100'000U);
  EXPECT_GT(zstd_cost("x" + Bytes(10'000, '\0')), 100'000U);
}

}  // namespace
}  // namespace queen::compression
