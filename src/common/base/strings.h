// Parsing, checking and truncating strings. None of this depends on the locale.
#pragma once

#include <algorithm>
#include <charconv>
#include <concepts>
#include <optional>
#include <string>
#include <string_view>

#include "base/text.h"

namespace queen {

// Parses all of `text` with std::from_chars, which takes no spaces and no `+`. Returns nullopt if anything is
// left over or the number does not fit. An integer may have a `base`.
template <class Number>
std::optional<Number> to_number(std::string_view text, std::same_as<int> auto... base) {
  Number number{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base...);
  if (error != std::errc{} || end != text.data() + text.size()) return std::nullopt;
  return number;
}

constexpr bool is_letter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

// Whether every byte is an ASCII letter, a digit or one of `others`. True for an empty text.
constexpr bool is_alphanumeric_or(std::string_view text, std::string_view others) {
  return std::ranges::all_of(
      text, [others](char c) { return is_letter(c) || is_digit(c) || others.find(c) != others.npos; });
}

constexpr bool is_utf8_continuation(char byte) {
  return (byte & 0xC0) == 0x80;
}

// Returns the longest prefix of at most `bytes_max` bytes that does not end inside a character.
constexpr std::string_view truncate_utf8(std::string_view text, std::size_t bytes_max) {
  if (text.size() <= bytes_max) return text;
  while (bytes_max > 0 && is_utf8_continuation(text[bytes_max])) --bytes_max;
  return text.substr(0, bytes_max);
}

}  // namespace queen
