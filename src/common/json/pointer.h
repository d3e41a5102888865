// JSON pointers (RFC 6901).
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "json/reader.h"

namespace queen {

// Returns the unescaped reference tokens, or nullopt if `pointer` is malformed or not UTF-8.
std::optional<std::vector<std::string>> parse_json_pointer(std::string_view pointer);

// Returns the array index that `token` names: digits without a leading zero.
std::optional<std::size_t> array_index_of(std::string_view token);

// Returns the value that `tokens` select, in one pass, or nullopt if there is none or `json` is malformed. Of
// repeated names the last counts. Recurses once for each token.
std::optional<JsonValue> value_at_pointer(std::string_view json, std::span<const std::string> tokens);

// Returns whether `string`, which must be a JSON string, is `text` once it is unescaped.
inline bool string_equals(const JsonValue& string, std::string_view text) {
  return string.escaped ? string_of(string) == text : string.unquoted() == text;
}

}  // namespace queen
