#include "config/user_text.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unicode/uchar.h>
#include <unicode/ucnv.h>
#include <unicode/ucnv_cb.h>
#include <unicode/utf8.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/scope/scope_exit.hpp>
#include <boost/scope/unique_fd.hpp>
#include <cerrno>
#include <cstring>
#include <ranges>
#include <system_error>
#include <utility>

#include "base/invariant.h"

namespace queen::config {
namespace {

constexpr std::size_t kSignatureBytesMax = 5;

// Only for error messages. No text starts with one of these.
constexpr std::pair<std::string_view, std::string_view> kBinaryFormats[] = {
    {"\x1f\x8b", "is compressed with gzip; decompress it first, with `gzip -dc`"},
    {"\x28\xb5\x2f\xfd", "is compressed with zstd; decompress it first, with `zstd -dc`"},
    {"PK\x03\x04", "is a ZIP archive or a spreadsheet, not text; extract or export the text first"},
    {"PAR1\x15", "is a Parquet file, not text; export its rows as JSON first"},
    {"Obj\x01", "is an Avro file, not text; export its records as JSON first"}};

// Enough for the UTF-8 of `bytes` of any encoding, and of a character that earlier bytes began.
constexpr std::size_t decoded_bytes_max(std::size_t bytes) {
  return 2 * (bytes + 2 * kSignatureBytesMax);
}

icu::LocalUConverterPointer open_converter(const char* encoding) {
  UErrorCode error = U_ZERO_ERROR;
  icu::LocalUConverterPointer converter(ucnv_open(encoding, &error));
  INVARIANT(U_SUCCESS(error), "ICU has no converter for {}: {}", encoding, u_errorName(error));
  return converter;
}

// ICU's callback for invalid bytes.
void write_nul(const void*, UConverterToUnicodeArgs* arguments, const char*, std::int32_t,
               UConverterCallbackReason reason, UErrorCode* error) {
  if (reason > UCNV_IRREGULAR) return;
  *error = U_ZERO_ERROR;
  ucnv_cbToUWriteUChars(arguments, u"", 1, 0, error);
}

// Returns the character that has the byte at `position`, or a negative number if that is not UTF-8.
UChar32 character_at(std::string_view text, std::size_t position) {
  const auto* bytes = reinterpret_cast<const std::uint8_t*>(text.data());
  UChar32 character = 0;
  U8_GET(bytes, 0, static_cast<std::int32_t>(position), static_cast<std::int32_t>(text.size()), character);
  return character;
}

// Returns the size of the character that has the byte at `position` if it is invisible, and otherwise 0.
std::size_t invisible_bytes_at(std::string_view text, std::size_t position) {
  const UChar32 character = text.empty() ? U_SENTINEL : character_at(text, position);
  return character >= 0 && u_isgraph(character) == 0 ? static_cast<std::size_t>(U8_LENGTH(character)) : 0;
}

}  // namespace

std::optional<std::string_view> binary_format_fault(std::string_view bytes) {
  for (const auto& [signature, what] : kBinaryFormats)
    if (bytes.starts_with(signature)) return what;
  return std::nullopt;
}

std::optional<ByteOrderMark> byte_order_mark_of(std::string_view bytes) {
  const auto size = static_cast<std::int32_t>(std::min(bytes.size(), kSignatureBytesMax));
  UErrorCode error = U_ZERO_ERROR;
  std::int32_t mark_bytes = 0;
  const char* encoding = ucnv_detectUnicodeSignature(bytes.data(), size, &mark_bytes, &error);
  // The mark of UTF-7 is `+/v8`, with which a secret in base64 may begin.
  if (encoding == nullptr || std::string_view(encoding) == "UTF-7") return std::nullopt;
  return ByteOrderMark{encoding, static_cast<std::size_t>(mark_bytes)};
}

std::string_view without_padding(std::string_view text) {
  while (const std::size_t bytes = invisible_bytes_at(text, 0)) text.remove_prefix(bytes);
  while (const std::size_t bytes = invisible_bytes_at(text, text.size() - 1)) text.remove_suffix(bytes);
  return text;
}

std::optional<std::string> padding_fault(std::string_view secret) {
  for (const std::size_t position : {std::size_t{0}, secret.size() - 1})
    if (invisible_bytes_at(secret, position) > 0)
      return fmt::format("{} with a space or an invisible character (U+{:04X}); remove it",
                         position == 0 ? "begins" : "ends", character_at(secret, position));
  return std::nullopt;
}

struct TextDecoder::State {
  ~State() {
    explicit_bzero(head.data(), head.size());
    explicit_bzero(pivot.data(), sizeof pivot);
  }

  Status choose_encoding();
  void convert(std::string_view bytes, bool is_last, std::string& text);
  void unify_newlines(std::string& text, std::size_t begin);

  std::string head;  // the first bytes, until they show the encoding
  const char* encoding = "UTF-8";
  icu::LocalUConverterPointer from, to = open_converter("UTF-8");
  std::array<UChar, 1024> pivot{};
  UChar *pivot_begin = pivot.data(), *pivot_end = pivot.data();
  bool follows_carriage_return = false;
};

Status TextDecoder::State::choose_encoding() {
  if (const auto fault = binary_format_fault(head)) return Error{Errc::invalid, std::string(*fault)};
  if (const auto mark = byte_order_mark_of(head)) {
    encoding = mark->encoding;
    head.erase(0, mark->bytes);
  }

  UErrorCode error = U_ZERO_ERROR;
  from = open_converter(encoding);
  ucnv_setToUCallBack(from.getAlias(), write_nul, nullptr, nullptr, nullptr, &error);
  return {};
}

void TextDecoder::State::convert(std::string_view bytes, bool is_last, std::string& text) {
  const std::size_t begin = text.size();
  text.resize(begin + decoded_bytes_max(bytes.size()));
  char* target = text.data() + begin;
  const char* source = bytes.empty() ? "" : bytes.data();  // ICU refuses a null pointer

  UErrorCode error = U_ZERO_ERROR;
  ucnv_convertEx(to.getAlias(), from.getAlias(), &target, text.data() + text.size(), &source,
                 source + bytes.size(), pivot.data(), &pivot_begin, &pivot_end, pivot.data() + pivot.size(),
                 /*reset=*/0, /*flush=*/static_cast<UBool>(is_last), &error);
  INVARIANT(U_SUCCESS(error), "decoding {} bytes of {} failed: {}", bytes.size(), encoding,
            u_errorName(error));

  text.resize(static_cast<std::size_t>(target - text.data()));
  unify_newlines(text, begin);
}

void TextDecoder::State::unify_newlines(std::string& text, std::size_t begin) {
  if (!follows_carriage_return && text.find('\r', begin) == text.npos) return;

  std::size_t end = begin;
  for (const char c : std::string_view(text).substr(begin)) {
    if (c != '\n' || !follows_carriage_return) text[end++] = c == '\r' ? '\n' : c;
    follows_carriage_return = c == '\r';
  }
  explicit_bzero(text.data() + end, text.size() - end);
  text.resize(end);
}

TextDecoder::TextDecoder() : state_(std::make_unique<State>()) {}
TextDecoder::~TextDecoder() = default;

Status TextDecoder::decode(std::string_view bytes, bool is_last, std::string& text) {
  State& state = *state_;
  if (state.from.isNull()) {
    const std::string_view taken = bytes.substr(0, kSignatureBytesMax - state.head.size());
    state.head += taken;
    bytes.remove_prefix(taken.size());
    // No signature has a newline, so a short first line from a pipe does not wait for the second.
    if (state.head.size() < kSignatureBytesMax && state.head.find('\n') == std::string::npos && !is_last)
      return {};

    if (Status chosen = state.choose_encoding(); !chosen) return chosen;
    state.convert(state.head, false, text);
  }
  state.convert(bytes, is_last, text);
  return {};
}

Status TextDecoder::check(std::string_view text, std::size_t first_line) const {
  const std::size_t fault = text.find('\0');
  if (fault == text.npos) return {};

  const auto line = first_line + static_cast<std::size_t>(std::ranges::count(text.substr(0, fault), '\n'));
  return Error{Errc::invalid,
               fmt::format("is not {} text at line {}; if it is text in another encoding, save it as UTF-8",
                           state_->encoding, line)};
}

Status read_text_file(const std::string& path, std::size_t bytes_max, std::string& text) {
  const auto unreadable = [] {
    return Error{Errc::invalid, "cannot be read: " + std::generic_category().message(errno)};
  };
  std::string bytes(bytes_max + 1, '\0');
  const boost::scope::scope_exit wipe([&bytes] { explicit_bzero(bytes.data(), bytes.size()); });
  const boost::scope::unique_fd file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return unreadable();

  std::size_t size = 0;
  while (const ssize_t count = read(file.get(), bytes.data() + size, bytes.size() - size)) {
    if (count < 0) return unreadable();
    size += static_cast<std::size_t>(count);
    if (size > bytes_max) return Error{Errc::invalid, fmt::format("exceeds {} bytes", bytes_max)};
  }

  text.reserve(decoded_bytes_max(size + kSignatureBytesMax));  // growing would leave a copy in freed memory
  TextDecoder decoder;
  if (Status decoded = decoder.decode({bytes.data(), size}, true, text); !decoded) return decoded;
  return decoder.check(text);
}

Result<std::string_view> secret_in(std::string_view text) {
  constexpr std::string_view kBlanks = " \t\n";
  const std::size_t first = text.find_first_not_of(kBlanks);
  if (first == text.npos) return Error{Errc::invalid, "is empty"};

  text = text.substr(0, text.find('\n', text.find_last_not_of(kBlanks)));
  if (const std::size_t newline = text.rfind('\n', first); newline != text.npos)
    text.remove_prefix(newline + 1);
  if (text.find('\n') != text.npos) return text;  // PEM or a list, whose parser skips white space

  if (auto fault = padding_fault(text)) return Error{Errc::invalid, *std::move(fault)};
  return text;
}

std::string yaml_hint(std::string_view text) {
  std::size_t number = 0;
  for (const auto part : std::views::split(text, '\n')) {
    ++number;
    const std::string_view whole(part.begin(), part.end());
    const std::string_view line = whole.substr(std::min(whole.find_first_not_of(' '), whole.size()));
    if (line.starts_with('\t')) return fmt::format(" (line {} is indented with a tab; use spaces)", number);
    if (line.starts_with("```")) return fmt::format(" (line {} is a Markdown fence; remove it)", number);
    if (line.starts_with("\u00a0") || line.find(":\u00a0") != line.npos)
      return fmt::format(" (line {} has a no-break space; type a space in its place)", number);
  }
  return {};
}

}  // namespace queen::config
