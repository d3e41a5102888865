#include "proxy/directory/names.h"

#include <algorithm>

#include "base/text.h"

namespace queen::proxy {

bool is_slug(std::string_view text) {
  if (text.empty() || text.size() > 63 || text.front() == '-' || text.back() == '-') return false;
  return std::ranges::all_of(text, [](char c) { return (c >= 'a' && c <= 'z') || is_digit(c) || c == '-'; });
}

std::optional<std::string> parse_email(std::string_view text) {
  if (text.size() > 254 || std::ranges::count(text, '@') != 1 || text.front() == '@' || text.back() == '@')
    return std::nullopt;
  if (!std::ranges::all_of(text, [](char c) { return c > ' ' && c <= '~'; })) return std::nullopt;
  return lower_ascii(text);
}

}  // namespace queen::proxy
