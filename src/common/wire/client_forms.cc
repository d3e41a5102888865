#include "wire/client_forms.h"

#include <fmt/format.h>

namespace queen::wire {

bool is_empty_array(const JsonValue& json) {
  JsonScanner scanner(json.text);
  return scanner.enter_array() && scanner.peek() == ']';
}

JsonValue as_object(const JsonValue& json) {
  return json.kind == JsonKind::array && is_empty_array(json) ? JsonValue{JsonKind::object, false, "{}"}
                                                              : json;
}

std::optional<Uuid> parse_trace_id(std::string_view text) {
  if (text.size() != 32) return Uuid::parse(text);
  Uuid::Text hyphenated;
  fmt::format_to(hyphenated.data(), "{}-{}-{}-{}-{}", text.substr(0, 8), text.substr(8, 4),
                 text.substr(12, 4), text.substr(16, 4), text.substr(20));
  return Uuid::parse({hyphenated.data(), hyphenated.size()});
}

}  // namespace queen::wire
