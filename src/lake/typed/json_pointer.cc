#include "lake/typed/json_pointer.h"

#include <charconv>

#include "base/text.h"

namespace queen::lake {

std::optional<std::vector<std::string>> parse_json_pointer(std::string_view pointer) {
  if (!is_utf8(pointer) || (!pointer.empty() && pointer.front() != '/')) return std::nullopt;
  std::vector<std::string> tokens;
  for (std::size_t at = 0; at < pointer.size(); ++at) {
    if (pointer[at] == '/') {
      tokens.emplace_back();
    } else if (pointer[at] != '~') {
      tokens.back() += pointer[at];
    } else {
      const std::string_view escape = pointer.substr(at++, 2);
      if (escape != "~0" && escape != "~1") return std::nullopt;
      tokens.back() += escape == "~0" ? '~' : '/';
    }
  }
  return tokens;
}

std::optional<std::size_t> array_index_of(std::string_view token) {
  std::size_t index = 0;
  const auto [end, error] = std::from_chars(token.data(), token.data() + token.size(), index);
  if (error != std::errc{} || end != token.data() + token.size()) return std::nullopt;
  if (token.size() > 1 && token.front() == '0') return std::nullopt;
  return index;
}

}  // namespace queen::lake
