// JSON pointers (RFC 6901).
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace queen::lake {

// Returns the unescaped reference tokens, or nullopt if `pointer` is malformed or not UTF-8.
std::optional<std::vector<std::string>> parse_json_pointer(std::string_view pointer);

// Returns the array index that `token` names: digits without a leading zero.
std::optional<std::size_t> array_index_of(std::string_view token);

}  // namespace queen::lake
