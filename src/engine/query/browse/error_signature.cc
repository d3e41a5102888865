// Normalizes the error texts of dead letters, so that failures with one cause can be counted together.
#include <algorithm>

#include "base/strings.h"
#include "base/text.h"
#include "query/browse/dead_letters.h"

namespace queen::query {
namespace {

constexpr std::size_t kSignatureCharactersMax = 120;
constexpr std::size_t kHexWordMin = 20;
constexpr std::string_view kUuidPattern = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
constexpr std::string_view kDatePattern = "dddd-dd-dd";

bool is_hex(char c) {
  return hex_value(c) >= 0;
}
bool is_word(char c) {
  return is_digit(c) || is_letter(c) || c == '_' || (c & 0x80) != 0;
}
bool is_space(char c) {
  return c == ' ' || (c >= '\t' && c <= '\r');
}

// Returns whether `text` starts with `pattern`, in which `x` stands for a hex digit, `d` for a digit, and any
// other character for itself.
bool matches_pattern(std::string_view text, std::string_view pattern) {
  if (text.size() < pattern.size()) return false;
  for (std::size_t i = 0; i < pattern.size(); ++i) {
    const bool fits = pattern[i] == 'x'   ? is_hex(text[i])
                      : pattern[i] == 'd' ? is_digit(text[i])
                                          : text[i] == pattern[i];
    if (!fits) return false;
  }
  return true;
}
bool ends_at(std::string_view text, std::size_t size) {
  return size == text.size() || !is_word(text[size]);
}

struct Placeholder {
  std::size_t size = 0;  // the length of the text that the placeholder replaces; 0 if nothing matched
  std::string_view replacement;
};

// Matches an id, date or number at the start of `text`, which must be at a word boundary.
Placeholder match_placeholder(std::string_view text) {
  if (matches_pattern(text, kUuidPattern) && ends_at(text, kUuidPattern.size()))
    return {kUuidPattern.size(), "<id>"};

  if (matches_pattern(text, kDatePattern)) {
    std::size_t size = kDatePattern.size();
    if (size + 1 < text.size() && text[size] == 'T' && is_digit(text[size + 1])) {
      ++size;
      while (size < text.size() && (is_digit(text[size]) || text[size] == ':' || text[size] == '.')) ++size;
      if (size < text.size() && text[size] == 'Z') ++size;
    }
    if (ends_at(text, size)) return {size, "<date>"};
  }

  const auto word_end = std::ranges::find_if_not(text, is_word);
  const std::string_view word = text.substr(0, static_cast<std::size_t>(word_end - text.begin()));
  if (std::ranges::all_of(word, is_hex) && word.size() >= kHexWordMin) return {word.size(), "<id>"};
  if (std::ranges::all_of(word, is_digit)) return {word.size(), "<n>"};
  return {};
}

std::string first_characters(const std::string& text, std::size_t characters) {
  std::size_t at = 0;
  for (; at < text.size(); ++at)
    if (!is_utf8_continuation(text[at]) && characters-- == 0) break;
  return text.substr(0, at);
}

}  // namespace

std::string error_signature(std::string_view error) {
  std::string out;
  for (std::size_t at = 0; at < error.size();) {
    if (is_space(error[at])) {
      if (!out.empty() && out.back() != ' ') out += ' ';
      ++at;
      continue;
    }

    const bool begins = is_word(error[at]) && (at == 0 || !is_word(error[at - 1]));
    const Placeholder placeholder = begins ? match_placeholder(error.substr(at)) : Placeholder{};
    if (placeholder.size > 0)
      out += placeholder.replacement;
    else
      out += error[at];
    at += std::max<std::size_t>(placeholder.size, 1);
  }

  if (!out.empty() && out.back() == ' ') out.pop_back();
  return out.empty() ? "(no message)" : first_characters(out, kSignatureCharactersMax);
}

}  // namespace queen::query
