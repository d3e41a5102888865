#include "json/pointer.h"

#include "base/strings.h"
#include "base/text.h"

namespace queen {
namespace {

// Consumes the scanner's next value.
std::optional<JsonValue> follow_pointer(JsonScanner& scanner, std::span<const std::string> tokens) {
  std::optional<JsonValue> found;
  JsonValue value;
  const auto visit = [&](bool selected) {
    if (selected)
      found = follow_pointer(scanner, tokens.subspan(1));
    else
      scanner.value(value);
  };
  if (!tokens.empty() && scanner.peek() == '{' && scanner.enter_object()) {
    for (JsonValue name; scanner.next_field(name);) visit(string_equals(name, tokens.front()));
  } else if (!tokens.empty() && scanner.peek() == '[' && scanner.enter_array()) {
    const std::size_t wanted = array_index_of(tokens.front()).value_or(SIZE_MAX);
    for (std::size_t index = 0; scanner.next_element(); ++index) visit(index == wanted);
  } else if (scanner.value(value) && tokens.empty()) {
    found = value;
  }
  return found;
}

}  // namespace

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
  if (token.size() > 1 && token.front() == '0') return std::nullopt;
  return to_number<std::size_t>(token);
}

std::optional<JsonValue> value_at_pointer(std::string_view json, std::span<const std::string> tokens) {
  JsonScanner scanner(json);
  const auto found = follow_pointer(scanner, tokens);
  return scanner.done() ? found : std::nullopt;
}

}  // namespace queen
