// Reads JSONL objects line by line, buffering the current block and line.
#include <fmt/format.h>
#include <zlib.h>
#include <zstd.h>

#include <algorithm>
#include <charconv>
#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/result.h"
#include "base/text.h"
#include "lake/detail/readers.h"
#include "lake/detail/record_rules.h"
#include "lake/record_reader.h"
#include "lake/record_writer.h"
#include "wire/content.h"

namespace queen::lake {
namespace {

// Streaming decompression.
class TextSource {
 public:
  virtual ~TextSource() = default;
  // Appends up to kTextBlockBytes of text. Returns false at the end. Errors: corrupt (damaged, truncated or
  // trailing bytes).
  virtual Result<bool> read(Bytes& to) = 0;
};
constexpr std::size_t kTextBlockBytes = 256 << 10;

Error damaged(std::string_view codec, std::string_view why) {
  return {Errc::corrupt, fmt::format("invalid {} stream: {}", codec, why)};
}

class PlainSource final : public TextSource {
 public:
  explicit PlainSource(BytesView rest) : rest_(rest) {}

  Result<bool> read(Bytes& to) override {
    const BytesView block = rest_.substr(0, kTextBlockBytes);
    to += block;
    rest_.remove_prefix(block.size());
    return !block.empty();
  }

 private:
  BytesView rest_;
};

class ZstdSource final : public TextSource {
 public:
  explicit ZstdSource(BytesView object) : in_{object.data(), object.size(), 0} {}

  Status open() {
    constexpr int kWindowLogMax = 21;  // matches the writer
    if (!context_) return Error{Errc::unavailable, "zstd could not read an object: out of memory"};
    const std::size_t code = ZSTD_DCtx_setParameter(context_.get(), ZSTD_d_windowLogMax, kWindowLogMax);
    if (ZSTD_isError(code)) return Error{Errc::unavailable, ZSTD_getErrorName(code)};
    return {};
  }

  Result<bool> read(Bytes& to) override {
    if (ended_) return false;
    const std::size_t before = to.size();
    to.resize(before + kTextBlockBytes);
    ZSTD_outBuffer out{to.data() + before, kTextBlockBytes, 0};
    std::size_t hint = 1;
    while (hint != 0 && out.pos < out.size) {
      const std::size_t was_in = in_.pos;
      const std::size_t was_out = out.pos;
      hint = ZSTD_decompressStream(context_.get(), &out, &in_);
      if (ZSTD_isError(hint)) return damaged("zstd", ZSTD_getErrorName(hint));
      if (hint != 0 && in_.pos == was_in && out.pos == was_out)
        return damaged("zstd", "unexpected end of input");
    }
    to.resize(before + out.pos);
    ended_ = hint == 0;
    if (ended_ && in_.pos != in_.size) return damaged("zstd", "trailing bytes after the frame");
    return true;
  }

 private:
  std::unique_ptr<ZSTD_DCtx, std::size_t (*)(ZSTD_DCtx*)> context_{ZSTD_createDCtx(), ZSTD_freeDCtx};
  ZSTD_inBuffer in_;
  bool ended_ = false;
};

class GzipSource final : public TextSource {
 public:
  explicit GzipSource(BytesView object) : rest_(object) {}
  ~GzipSource() override {
    if (open_) inflateEnd(&stream_);
  }

  Status open() {
    constexpr int kWindowBitsGzip = 15 + 16;
    if (const int code = inflateInit2(&stream_, kWindowBitsGzip); code != Z_OK)
      return Error{Errc::unavailable, fmt::format("gzip could not read an object: {}", zError(code))};
    open_ = true;
    return {};
  }

  Result<bool> read(Bytes& to) override {
    if (ended_) return false;
    const std::size_t before = to.size();
    to.resize(before + kTextBlockBytes);
    stream_.next_out = reinterpret_cast<Bytef*>(to.data() + before);
    stream_.avail_out = static_cast<uInt>(kTextBlockBytes);
    while (!ended_ && stream_.avail_out > 0) {
      feed();
      const int code = inflate(&stream_, Z_NO_FLUSH);
      if (code == Z_BUF_ERROR) return damaged("gzip", "unexpected end of input");
      if (code != Z_OK && code != Z_STREAM_END) return damaged("gzip", zError(code));
      ended_ = code == Z_STREAM_END;
    }
    to.resize(before + kTextBlockBytes - stream_.avail_out);
    if (ended_ && (stream_.avail_in > 0 || !rest_.empty()))
      return damaged("gzip", "trailing bytes after the member");
    return true;
  }

 private:
  // zlib's counters have 32 bits.
  void feed() {
    if (stream_.avail_in > 0) return;
    constexpr std::size_t kStepBytes = 1 << 30;
    const BytesView step = rest_.substr(0, kStepBytes);
    stream_.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(step.data()));
    stream_.avail_in = static_cast<uInt>(step.size());
    rest_.remove_prefix(step.size());
  }

  z_stream stream_{};
  BytesView rest_;
  bool open_ = false;
  bool ended_ = false;
};

template <class Source>
Result<std::unique_ptr<TextSource>> opened(BytesView object) {
  auto source = std::make_unique<Source>(object);
  if (auto ready = source->open(); !ready) return std::move(ready).error();
  return std::unique_ptr<TextSource>(std::move(source));
}

// `codec` must be zstd, gzip or none, and `object` must outlive the source. The zstd window is limited to the
// size that the writer uses. Errors: unavailable (out of memory).
Result<std::unique_ptr<TextSource>> make_text_source(Codec codec, BytesView object) {
  if (codec == Codec::zstd) return opened<ZstdSource>(object);
  if (codec == Codec::gzip) return opened<GzipSource>(object);
  return std::unique_ptr<TextSource>(std::make_unique<PlainSource>(object));
}

// Consumes an escape sequence, starting after the backslash. Accepts only quote, backslash and control
// escapes.
std::optional<char> read_escape(BytesView& text) {
  constexpr BytesView kNames = "\"\\bfnrt";
  constexpr BytesView kBytes = "\"\\\b\f\n\r\t";
  if (text.empty()) return std::nullopt;
  const char name = text.front();
  text.remove_prefix(1);
  if (const std::size_t at = kNames.find(name); at != BytesView::npos) return kBytes[at];
  if (name != 'u' || text.size() < 4 || !text.starts_with("00")) return std::nullopt;
  const auto byte = hex_decode(text.substr(2, 2));
  text.remove_prefix(4);
  if (!byte || static_cast<unsigned char>(byte->front()) >= 0x20) return std::nullopt;
  return byte->front();
}

// Consumes fields in order. After the first mismatch, all further reads fail.
class LineReader {
 public:
  explicit LineReader(BytesView line) : rest_(line) {}

  void literal(BytesView text) {
    if (!rest_.starts_with(text)) fail();
    if (ok_) rest_.remove_prefix(text.size());
  }

  std::string string() {
    literal("\"");
    std::string out;
    while (ok_) {
      const std::size_t plain = rest_.find_first_of("\"\\");
      if (plain == BytesView::npos) break;
      out += rest_.substr(0, plain);
      const bool ends = rest_[plain] == '"';
      rest_.remove_prefix(plain + 1);
      if (ends) return out;
      const auto byte = read_escape(rest_);
      if (!byte) break;
      out.push_back(*byte);
    }
    fail();
    return out;
  }

  std::uint64_t number() {
    std::uint64_t value = 0;
    const auto [end, code] = std::from_chars(rest_.data(), rest_.data() + rest_.size(), value);
    const auto digits = static_cast<std::size_t>(end - rest_.data());
    if (code != std::errc{} || (digits > 1 && rest_.front() == '0')) fail();
    if (ok_) rest_.remove_prefix(digits);
    return value;
  }

  std::int64_t timestamp() {
    constexpr std::size_t kTimestampSize = BytesView("2026-11-07T09:04:50.991204Z").size();
    const BytesView text = rest_.substr(0, kTimestampSize);
    const auto ts = parse_iso_micros_strict(text);
    if (text.size() != kTimestampSize || !ts) fail();
    if (ok_) rest_.remove_prefix(kTimestampSize);
    return ts.value_or(0);
  }

  // Consumes `text` and returns what precedes it.
  BytesView until(BytesView text) {
    const BytesView before = rest_.substr(0, rest_.find(text));
    rest_.remove_prefix(before.size());
    literal(text);
    return before;
  }

  // Returns the rest of the line without the closing brace.
  BytesView payload() {
    if (rest_.size() < 2 || rest_.back() != '}') fail();
    return ok_ ? rest_.substr(0, rest_.size() - 1) : BytesView();
  }

  bool ok() const { return ok_; }

 private:
  void fail() {
    ok_ = false;
    rest_ = {};
  }

  BytesView rest_;
  bool ok_ = true;
};

// `fields` must be exactly what wire::append_content_fields() writes. Errors: corrupt.
Result<std::optional<Bytes>> payload_of_line(BytesView fields, BytesView json) {
  if (fields.empty()) return joined_payload({.value = json});
  std::string text = fmt::format("{{{}}}", fields.substr(1));
  wire::ContentInput input;
  JsonScanner scanner(text);
  scanner.enter_object();
  for (JsonValue name, value; scanner.next_field(name) && scanner.value(value);)
    if (JsonValue* member = input.find(name.unquoted())) *member = value;
  auto payload = input.encode(json);
  if (!payload) return Error{Errc::corrupt, payload.error().error};
  text.clear();
  wire::append_content_fields(text, MessageContent::of(*payload));
  if (text != fields) return Error{Errc::corrupt, "unknown or malformed fields between ts and payload"};
  return std::optional(*std::move(payload));
}

// `line` excludes the line feed. Accepts only the writer's exact layout. The payload must be non-empty but is
// not validated. Errors: corrupt, naming the field.
Result<ReadRecord> read_json_line(BytesView line) {
  LineReader from(line);
  ReadRecord record;
  const auto damaged = [](std::string_view field) {
    return Error{Errc::corrupt, fmt::format("missing or malformed field {}", field)};
  };
  from.literal(R"({"partition":)");
  record.partition = from.string();
  if (!from.ok()) return damaged("partition");
  from.literal(R"(,"offset":)");
  record.offset = from.number();
  if (!from.ok()) return damaged("offset");
  from.literal(R"(,"transactionId":)");
  record.transaction_id = from.string();
  if (!from.ok()) return damaged("transactionId");
  from.literal(R"(,"ts":")");
  record.ts = from.timestamp();
  if (!from.ok()) return damaged("ts");
  from.literal("\"");
  const BytesView fields = from.until(R"(,"payload":)");  // within a string, its quotes would be escaped
  const BytesView json = from.payload();
  if (!from.ok()) return damaged("payload");
  auto payload = payload_of_line(fields, json);
  if (!payload) return std::move(payload).error();
  record.payload = *std::move(payload);
  return record;
}

class JsonlReader final : public RecordReader {
 public:
  JsonlReader(std::unique_ptr<TextSource> source, std::size_t line_bytes_max)
      : source_(std::move(source)), line_bytes_max_(line_bytes_max) {}

 private:
  Result<std::optional<ReadRecord>> read() override {
    auto line = next_line();
    if (!line) return std::move(line).error();
    if (!*line) return std::nullopt;
    auto record = read_json_line(**line);
    if (!record) return Error{Errc::corrupt, fmt::format("line {}: {}", lines_, record.error().what)};
    return std::optional(*std::move(record));
  }

  // Returns nullopt at the end. The view is valid until the next call.
  Result<std::optional<BytesView>> next_line() {
    std::size_t searched = line_at_;
    std::size_t end = text_.find('\n', searched);
    while (end == Bytes::npos) {
      text_.erase(0, std::exchange(line_at_, 0));
      searched = text_.size();
      if (searched > line_bytes_max_)
        return Error{Errc::corrupt,
                     fmt::format("line {} has more than {} bytes", lines_ + 1, line_bytes_max_)};
      auto more = source_->read(text_);
      if (!more) return std::move(more).error();
      if (!*more && !text_.empty())
        return Error{Errc::corrupt, fmt::format("line {} is not terminated", lines_ + 1)};
      if (!*more) return std::nullopt;
      end = text_.find('\n', searched);
    }
    ++lines_;
    const std::size_t begin = std::exchange(line_at_, end + 1);
    return BytesView(text_).substr(begin, end - begin);
  }

  std::unique_ptr<TextSource> source_;
  const std::size_t line_bytes_max_;
  Bytes text_;
  std::size_t line_at_ = 0;
  std::uint64_t lines_ = 0;
};

}  // namespace

Result<std::unique_ptr<RecordReader>> open_jsonl(Codec codec, BytesView object, std::size_t line_bytes_max) {
  auto source = make_text_source(codec, object);
  if (!source) return std::move(source).error();
  return std::unique_ptr<RecordReader>(std::make_unique<JsonlReader>(*std::move(source), line_bytes_max));
}

}  // namespace queen::lake
