// Reads JSONL objects line by line, buffering the current block and line.
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/result.h"
#include "base/text.h"
#include "compression/decompress.h"
#include "lake/detail/readers.h"
#include "lake/detail/record_rules.h"
#include "lake/record_reader.h"
#include "lake/record_writer.h"
#include "wire/content.h"

namespace queen::lake {
namespace {

// The text of an object, in blocks.
class TextSource {
 public:
  // `codec` must be zstd, gzip or none, and `object` must outlive the source.
  TextSource(Codec codec, BytesView object) : compressed_(codec != Codec::none), rest_(object) {
    constexpr std::uint64_t kWindowBytes = 2 << 20;  // the writer's
    if (compressed_)
      decompressor_.open(codec == Codec::zstd ? compression::Format::zstd : compression::Format::gzip, object,
                         {.window_bytes = kWindowBytes, .one_frame = true});
  }

  // Appends a block. Returns false at the end. Errors: corrupt.
  Result<bool> read(Bytes& to) {
    constexpr std::size_t kBlockBytes = 256 << 10;
    const std::size_t before = to.size();
    if (compressed_) {
      to.resize(before + kBlockBytes);
      const auto size = decompressor_.read(std::span(to).subspan(before));
      if (!size) return size.error();
      to.resize(before + *size);
    } else {
      to += rest_.substr(0, kBlockBytes);
      rest_.remove_prefix(to.size() - before);
    }
    return to.size() > before;
  }

 private:
  const bool compressed_;
  BytesView rest_;
  compression::Decompressor decompressor_;
};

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
  JsonlReader(Codec codec, BytesView object, std::size_t line_bytes_max)
      : source_(codec, object), line_bytes_max_(line_bytes_max) {}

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
      auto more = source_.read(text_);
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

  TextSource source_;
  const std::size_t line_bytes_max_;
  Bytes text_;
  std::size_t line_at_ = 0;
  std::uint64_t lines_ = 0;
};

}  // namespace

Result<std::unique_ptr<RecordReader>> open_jsonl(Codec codec, BytesView object, std::size_t line_bytes_max) {
  return std::unique_ptr<RecordReader>(std::make_unique<JsonlReader>(codec, object, line_bytes_max));
}

}  // namespace queen::lake
