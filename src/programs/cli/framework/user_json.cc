#include "cli/framework/user_json.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/stream_parser.hpp>
#include <boost/locale/utf.hpp>

#include "base/spelling.h"
#include "base/strings.h"

namespace queen::cli {
namespace {

std::string json_position(std::string_view text, std::size_t offset) {
  const std::string_view before = text.substr(0, offset);
  const std::string_view in_line = before.substr(before.rfind('\n') + 1);
  const auto column = 1 + std::ssize(in_line) - std::ranges::count_if(in_line, is_utf8_continuation);
  if (text.find('\n') == text.npos) return fmt::format("column {}", column);
  return fmt::format("line {}, column {}", 1 + std::ranges::count(before, '\n'), column);
}

// Shows by its number a character that may be invisible, or look like another.
std::string first_character(std::string_view text) {
  auto at = text.begin();
  const auto character = boost::locale::utf::utf_traits<char>::decode(at, text.end());
  return character > ' ' && character <= '~' ? fmt::format("`{}`", text.front())
                                             : fmt::format("U+{:04X}", static_cast<std::uint32_t>(character));
}

}  // namespace

// JsonScanner is made for speed, and does not tell where or why it stopped.
JsonFault fault_of_json(std::string_view text) {
  boost::json::parse_options options;
  options.max_depth = kNestingMax;
  options.numbers = boost::json::number_precision::none;
  options.allow_invalid_utf16 = true;
  boost::json::stream_parser parser({}, options);
  boost::system::error_code error;
  const std::size_t offset = parser.write(text.data(), text.size(), error);

  if (error == boost::json::error::too_deep)
    return {.what = fmt::format("it is nested more than {} levels deep", kNestingMax)};
  if (!error || offset >= text.size()) return {.is_incomplete = true, .what = "it ends inside a value"};
  return {.what = fmt::format("unexpected {} at {}{}", first_character(text.substr(offset)),
                              json_position(text, offset),
                              error == boost::json::error::extra_data ? ", after a complete value" : "")};
}

Status check_field_names(JsonView object, const std::vector<std::string_view>& known) {
  if (Status spelled = check_spellings(object, known); !spelled) return spelled;
  for (const auto& [name, value] : object.fields())
    if (std::ranges::find(known, name) == known.end())
      return Error{Errc::invalid, fmt::format("unknown field {}; expected {}", name, fmt::join(known, ", "))};
  return {};
}

Status check_spellings(JsonView object, std::span<const std::string_view> known) {
  std::vector<bool> seen(known.size());
  for (const auto& [name, value] : object.fields()) {
    const auto index = static_cast<std::size_t>(std::ranges::find(known, name) - known.begin());
    if (index == known.size()) {
      if (const auto intended = intended_name(name, known))
        return Error{Errc::invalid, fmt::format("unknown field {}; write {}", name, *intended)};
    } else if (seen[index]) {
      return Error{Errc::invalid, fmt::format("the field {} occurs twice; keep one", name)};
    } else {
      seen[index] = true;
    }
  }
  return {};
}

}  // namespace queen::cli
