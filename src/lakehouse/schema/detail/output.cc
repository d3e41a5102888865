#include "schema/detail/output.h"

#include <algorithm>
#include <boost/multiprecision/cpp_int.hpp>

namespace queen::schema {
namespace {

// Conversion to digits takes quadratic time. These limits admit PostgreSQL's NUMERIC(1000).
constexpr std::size_t kDecimalBytesMax = 512;
constexpr std::int64_t kScaleMax = 1000;

template <class Unsigned>
Unsigned magnitude_of(std::string_view bytes, bool negative) {
  Unsigned value = 0;
  for (const char byte : bytes) {
    value *= 256U;
    value += static_cast<std::uint8_t>(negative ? ~byte : byte);
  }
  if (negative) ++value;
  return value;
}

}  // namespace

Decoded Output::finish(bool complete) {
  if (complete && has_room()) return Decoded::ok;
  text_.resize(start_);
  return too_large_ ? Decoded::too_large : Decoded::damaged;
}

bool Output::accepts(std::string_view string) {
  constexpr std::size_t kBytesPerEscapeMax = 6, kPieceBytes = 4096;
  if (!has_room(string.size()) || !is_utf8(string)) return false;
  if (size() + string.size() * kBytesPerEscapeMax <= bytes_max_) return true;
  std::size_t bytes = 0;  // measured first, or escapes could take six times the limit
  for (std::size_t at = 0; at < string.size(); at += kPieceBytes)
    bytes += json_string(string.substr(at, kPieceBytes)).size() - 2;
  return has_room(bytes);
}

// Most strings are short and plain. For them, the general checks and appends would cost more than the copy.
bool Output::utf8(std::string_view bytes) {
  const auto is_plain = [](unsigned char c) { return c >= ' ' && c <= '~' && c != '"' && c != '\\'; };
  if (char quoted[64]; bytes.size() + 2 <= sizeof quoted && std::ranges::all_of(bytes, is_plain)) {
    quoted[0] = quoted[bytes.size() + 1] = '"';
    bytes.copy(quoted + 1, bytes.size());
    raw({quoted, bytes.size() + 2});
    return has_room();
  }
  if (!accepts(bytes)) return false;
  text(bytes);
  return true;
}

bool Output::binary(std::string_view bytes) {
  if (!has_room(bytes.size() / 3 * 4)) return false;
  raw("\"");
  append_base64(text_, bytes);
  text_ += '"';
  return true;
}

bool Output::one_line(std::string_view json) {
  if (!has_room(json.size())) return false;
  raw(json);
  std::replace_if(
      text_.end() - std::ssize(json), text_.end(), [](char c) { return c == '\n' || c == '\r'; }, ' ');
  return true;
}

bool Output::scaled(std::string_view unscaled, std::int64_t scale) {
  if (!limit(unscaled.size() <= kDecimalBytesMax && scale >= -kScaleMax && scale <= kScaleMax)) return false;
  const bool negative = !unscaled.empty() && (unscaled[0] & 0x80) != 0;
  while (unscaled.starts_with(negative ? '\xFF' : '\0')) unscaled.remove_prefix(1);
  std::string figures = unscaled.size() < sizeof(std::uint64_t)
                            ? std::to_string(magnitude_of<std::uint64_t>(unscaled, negative))
                            : magnitude_of<boost::multiprecision::cpp_int>(unscaled, negative).str();
  const auto places = static_cast<std::size_t>(std::abs(scale));
  if (scale > 0) {
    if (figures.size() <= places) figures.insert(0, places + 1 - figures.size(), '0');
    figures.insert(figures.size() - places, 1, '.');
  } else if (figures != "0") {
    figures.append(places, '0');
  }
  raw(negative ? "\"-" : "\"");
  text_ += figures;
  text_ += '"';
  return true;
}

void Output::moment(TimeForm form, std::int64_t seconds, std::int64_t nanos, int places) {
  constexpr std::size_t kDateBytes = 10, kDateTimeBytes = 19;
  raw("\"");
  const std::size_t begin = text_.size();
  append_iso_micros(text_, seconds * 1'000'000);
  text_.resize(begin + (form == TimeForm::date ? kDateBytes : kDateTimeBytes));
  if (form == TimeForm::time) text_.erase(begin, kDateBytes + 1);
  if (places > 0) {
    text_ += '.';
    text_.append(fmt::format_int(1'000'000'000 + nanos).data() + 1, static_cast<std::size_t>(places));
  }
  text_ += form == TimeForm::instant ? "Z\"" : "\"";
}

bool Output::close_map(std::vector<Entry>& entries) {
  const char* const json = text_.data() + start_;
  const auto key_of = [json](const Entry& at) {
    return std::string_view(json + at.begin + 1, json + at.value - 2);
  };
  if (std::ranges::adjacent_find(entries, std::greater_equal(), key_of) != entries.end()) {
    const std::size_t begin = entries.front().begin;
    if (!revisit(size() - begin)) return false;
    std::ranges::sort(entries, {}, [&](const Entry& at) { return std::pair(key_of(at), at.begin); });
    std::string sorted;
    sorted.reserve(size() - begin);
    JsonWriter writer(sorted);
    for (std::size_t i = 0; i < entries.size(); ++i)
      if (i + 1 == entries.size() || key_of(entries[i]) != key_of(entries[i + 1]))
        writer.raw({json + entries[i].begin, json + entries[i].end});
    text_.resize(start_ + begin);
    text_ += sorted;
  }
  close('}');
  return true;
}

}  // namespace queen::schema
