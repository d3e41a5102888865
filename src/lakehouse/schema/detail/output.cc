#include "schema/detail/output.h"

#include <algorithm>

namespace queen::schema {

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
  const auto figures = lake::decimal_text(unscaled, scale);
  if (!limit(figures.has_value())) return false;
  raw("\"");
  text_ += *figures;
  text_ += '"';
  return true;
}

void Output::moment(const lake::Moment& moment) {
  raw("\"");
  lake::append_moment(text_, moment);
  text_ += '"';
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
