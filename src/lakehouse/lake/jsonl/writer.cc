// Writes each record as one line of JSON (docs/formats/lake.md). Lines are built directly in a buffer that is
// compressed when full, with no allocation per record.
#include <fmt/format.h>
#include <zlib.h>
#include <zstd.h>

#include <cstring>
#include <deque>
#include <limits>
#include <memory>
#include <utility>

#include "base/async/give_way.h"
#include "base/bytes.h"
#include "base/invariant.h"
#include "base/result.h"
#include "base/text.h"
#include "lake/detail/object_capacity.h"
#include "lake/detail/record_rules.h"
#include "lake/detail/writers.h"
#include "lake/detail/zstd_parameters.h"
#include "lake/record_writer.h"
#include "wire/content.h"

namespace queen::lake {
namespace {

// Every parameter that affects the output is pinned (docs/formats/lake.md, "Codecs").
//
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
constexpr std::size_t kPieceBytes = 4 << 20;

// Output buffer size per codec call. It can affect the output, because zstd compresses the end of a frame
// directly into a buffer that is large enough.
constexpr std::size_t kOutputStepBytes = 1 << 20;
constexpr std::size_t kZlibInputBytesMax = 1 << 30;  // its counters have 32 bits

Error codec_failed(std::string_view codec, std::string_view why) {
  return {Errc::unavailable, fmt::format("{} could not compress an object: {}", codec, why)};
}

// The frame header must declare the content size. For a single piece the size is pledged to zstd. A longer
// frame starts without it, and the header is patched at the end (RFC 8878, 3.1.1.1). The blocks are identical
// either way, because no parameter depends on the size once it exceeds the window.
class ZstdEncoder final : public TextEncoder {
 public:
  Status add(Bytes& piece) override {
    if (!context_) {
      out_.assign(kSize4Bytes, '\0');  // space for the content size field
      if (auto opened = open(); !opened) return opened;
    }
    return feed(piece, ZSTD_e_continue);
  }

  Result<Bytes> finish(Bytes last) override {
    const bool whole = !context_;
    if (whole) {
      if (auto opened = open(); !opened) return std::move(opened).error();
      const std::size_t code = ZSTD_CCtx_setPledgedSrcSize(context_.get(), last.size());
      if (ZSTD_isError(code)) return codec_failed("zstd", ZSTD_getErrorName(code));
    }
    if (auto fed = feed(last, ZSTD_e_end); !fed) return std::move(fed).error();
    context_.reset();
    if (!whole) write_header();
    return std::move(out_);
  }

 private:
  static constexpr std::size_t kSize4Bytes = 4;
  static constexpr std::size_t kMagicBytes = 4;
  static constexpr char kChecksumOnly =
      0x04;  // descriptor: a content checksum, no size, a window byte follows
  static constexpr char kWindow = (21 - 10) << 3;
  static constexpr char kSizeOf4 = static_cast<char>(2 << 6), kSizeOf8 = static_cast<char>(3 << 6);
  static_assert(kPieceBytes > (1U << 21));  // above the window

  Status open() {
    auto made = make_zstd_context();
    if (!made) return std::move(made).error();
    context_ = *std::move(made);
    return {};
  }

  // Has the effect of one call of ZSTD_compressStream2, but gives way after each block. The end of a frame is
  // not divided: zstd may compress it directly into `to` (see kOutputStepBytes), which gives other bytes.
  std::size_t compress_in_steps(ZSTD_outBuffer& to, ZSTD_inBuffer& in, ZSTD_EndDirective how) {
    const std::size_t undivided = how == ZSTD_e_end ? kOutputStepBytes : 0;
    while (in.size - in.pos > undivided + ZSTD_BLOCKSIZE_MAX && to.pos < to.size) {
      ZSTD_inBuffer block{in.src, in.pos + ZSTD_BLOCKSIZE_MAX, in.pos};
      const std::size_t code = ZSTD_compressStream2(context_.get(), &to, &block, ZSTD_e_continue);
      if (ZSTD_isError(code)) return code;
      in.pos = block.pos;
      give_way();
    }
    return ZSTD_compressStream2(context_.get(), &to, &in, how);
  }

  Status feed(Bytes& piece, ZSTD_EndDirective how) {
    ZSTD_inBuffer in{piece.data(), piece.size(), 0};
    for (bool done = false; !done;) {
      ZSTD_outBuffer to{step_.get(), kOutputStepBytes, 0};
      const std::size_t left = compress_in_steps(to, in, how);
      if (ZSTD_isError(left)) return codec_failed("zstd", ZSTD_getErrorName(left));
      reserve_for(out_, to.pos);
      out_.append(step_.get(), to.pos);
      done = how == ZSTD_e_end ? left == 0 : in.pos == in.size;
    }
    text_bytes_ += piece.size();
    piece.clear();
    return {};
  }

  void write_header() {
    // 0xFFFFFFFF itself would fit in four bytes; the library takes eight for it.
    const bool small = text_bytes_ < std::numeric_limits<std::uint32_t>::max();
    Bytes header = out_.substr(kSize4Bytes, kMagicBytes + 2);
    INVARIANT(header[kMagicBytes] == kChecksumOnly && header[kMagicBytes + 1] == kWindow,
              "a zstd frame begins with descriptor {:#x} and window {:#x}", header[kMagicBytes],
              header[kMagicBytes + 1]);
    header[kMagicBytes] = static_cast<char>(kChecksumOnly | (small ? kSizeOf4 : kSizeOf8));
    if (small) {
      append_le(header, static_cast<std::uint32_t>(text_bytes_));
    } else {
      append_le(header, text_bytes_);
    }
    out_.replace(0, kSize4Bytes + kMagicBytes + 2, header);
  }

  ZstdContext context_{nullptr, ZSTD_freeCCtx};
  const std::unique_ptr<char[]> step_ = std::make_unique_for_overwrite<char[]>(kOutputStepBytes);
  Bytes out_;
  std::uint64_t text_bytes_ = 0;
};

class GzipEncoder final : public TextEncoder {
 public:
  GzipEncoder() = default;
  GzipEncoder(const GzipEncoder&) = delete;
  GzipEncoder& operator=(const GzipEncoder&) = delete;
  ~GzipEncoder() override {
    if (open_) deflateEnd(&stream_);
  }

  Status add(Bytes& piece) override {
    if (auto ready = open(); !ready) return ready;
    BytesView rest = piece;
    while (!rest.empty()) {
      const BytesView part = rest.substr(0, kZlibInputBytesMax);
      if (auto fed = feed(part, Z_NO_FLUSH); !fed) return fed;
      rest.remove_prefix(part.size());
    }
    piece.clear();
    return {};
  }

  Result<Bytes> finish(Bytes last) override {
    if (auto added = add(last); !added) return std::move(added).error();
    if (auto ended = feed({}, Z_FINISH); !ended) return std::move(ended).error();
    return std::move(out_);
  }

 private:
  Status open() {
    constexpr int kLevel = 6;
    constexpr int kWindowBitsGzip = 15 + 16;
    constexpr int kMemoryLevel = 8;
    if (open_) return {};
    const int code =
        deflateInit2(&stream_, kLevel, Z_DEFLATED, kWindowBitsGzip, kMemoryLevel, Z_DEFAULT_STRATEGY);
    if (code != Z_OK) return codec_failed("gzip", zError(code));
    open_ = true;
    // Omit the time and set the OS to 255 (unknown), so that the output is reproducible.
    header_.time = 0;
    header_.os = 255;
    deflateSetHeader(&stream_, &header_);
    return {};
  }

  Status feed(BytesView in, int flush) {
    stream_.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(in.data()));
    stream_.avail_in = static_cast<uInt>(in.size());
    for (;;) {
      stream_.next_out = reinterpret_cast<Bytef*>(step_.get());
      stream_.avail_out = static_cast<uInt>(kOutputStepBytes);
      const int code = deflate(&stream_, flush);
      const std::size_t written = kOutputStepBytes - stream_.avail_out;
      reserve_for(out_, written);
      out_.append(step_.get(), written);
      if (code == Z_STREAM_END) return {};
      if (code != Z_OK && code != Z_BUF_ERROR) return codec_failed("gzip", zError(code));
      if (flush == Z_NO_FLUSH && stream_.avail_out != 0) return {};
    }
  }

  z_stream stream_{};
  gz_header header_{};
  bool open_ = false;
  const std::unique_ptr<char[]> step_ = std::make_unique_for_overwrite<char[]>(kOutputStepBytes);
  Bytes out_;
};

// Joins the pieces at the end and frees each as it is copied. A growing string would double peak memory.
class PlainEncoder final : public TextEncoder {
 public:
  Status add(Bytes& piece) override {
    size_ += piece.size();
    pieces_.push_back(std::exchange(piece, {}));
    return {};
  }

  Result<Bytes> finish(Bytes last) override {
    if (pieces_.empty()) return last;
    Bytes out;
    out.reserve(size_ + last.size());
    for (; !pieces_.empty(); pieces_.pop_front()) out += pieces_.front();
    out += last;
    return out;
  }

 private:
  std::deque<Bytes> pieces_;
  std::size_t size_ = 0;
};

// `codec` must be zstd, gzip or none.
std::unique_ptr<TextEncoder> make_text_encoder(Codec codec) {
  if (codec == Codec::zstd) return std::make_unique<ZstdEncoder>();
  if (codec == Codec::gzip) return std::make_unique<GzipEncoder>();
  return std::make_unique<PlainEncoder>();
}

// Raw line breaks can occur only between JSON tokens, so replacing them with spaces preserves the value.
void append_json_on_one_line(Bytes& out, BytesView json) {
  const std::size_t start = out.size();
  out.append(json);
  char* const at = out.data() + start;
  for (const char line_end : {'\n', '\r'}) {
    std::size_t from = 0;
    while (from < json.size()) {
      void* const found = std::memchr(at + from, line_end, json.size() - from);
      if (found == nullptr) break;
      *static_cast<char*>(found) = ' ';
      from = static_cast<std::size_t>(static_cast<char*>(found) - at) + 1;
    }
  }
}

class JsonlWriter final : public RecordWriter {
 public:
  JsonlWriter(Codec codec, MessageColumns message_columns)
      : encoder_(make_text_encoder(codec)), message_columns_(message_columns) {}

  Status push(const Record& record) override {
    if (finished_) return invalid_record(record, "was pushed into a finished object");
    if (auto ordered = order_.check(record); !ordered) return ordered;
    const auto content = stored_content(record, message_columns_);
    if (!content) return content.error();
    if (auto flushed = close_full_piece(); !flushed) return flushed;
    render_shared(record);
    append_line(record, *content);
    order_.advance(record);
    ++records_;
    return {};
  }

  Result<Bytes> finish() override {
    if (finished_) return Error{Errc::invalid, "the object is already finished"};
    finished_ = true;
    return encoder_->finish(std::move(text_));
  }

  std::uint64_t records() const override { return records_; }

 private:
  // A full piece is flushed by the next record, because the encoder must know which piece is the last.
  Status close_full_piece() {
    constexpr std::size_t kReserveBytes = kPieceBytes + (64 << 10);
    if (text_.size() < kPieceBytes) return {};
    if (auto added = encoder_->add(text_); !added) return added;
    text_.reserve(kReserveBytes);
    return {};
  }

  // Formats the partition and timestamp only when they differ from the previous record.
  void render_shared(const Record& record) {
    if (!order_.same_partition(record)) {
      line_head_ = R"({"partition":)";
      append_json_string(line_head_, record.partition);
      line_head_ += R"(,"offset":)";
    }
    if (!order_.same_timestamp(record)) {
      timestamp_.clear();
      append_iso_micros(timestamp_, record.ts);
    }
  }

  void append_line(const Record& record, const MessageContent& content) {
    text_ += line_head_;
    const fmt::format_int offset(record.offset);
    text_.append(offset.data(), offset.size());
    text_ += R"(,"transactionId":)";
    append_json_string(text_, record.transaction_id);
    text_ += R"(,"ts":")";
    text_ += timestamp_;
    text_ += '"';
    wire::append_content_fields(text_, content);
    text_ += R"(,"payload":)";
    append_json_on_one_line(text_, content.json());
    text_ += "}\n";
  }

  const std::unique_ptr<TextEncoder> encoder_;
  const MessageColumns message_columns_;
  Bytes text_;  // the open piece
  bool finished_ = false;
  std::uint64_t records_ = 0;
  RecordOrder order_;
  std::string line_head_;
  std::string timestamp_;
};

}  // namespace

std::unique_ptr<RecordWriter> make_jsonl_writer(Codec codec, MessageColumns message_columns) {
  return std::make_unique<JsonlWriter>(codec, message_columns);
}

}  // namespace queen::lake
