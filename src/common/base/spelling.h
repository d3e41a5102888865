// Tells a misspelling of a known name from a name that is merely unknown. An unknown name may come from a
// newer program and can be ignored. The sender of a misspelled one relies on its effect, so it must be
// refused. All functions are thread-safe.
#pragma once

#include <optional>
#include <string_view>

namespace queen {

// Whether the names differ only in the case of ASCII letters and in `_`, `-` and spaces, as `consumer_group`,
// `Consumer-Group` and `consumerGroup` do.
bool is_same_name(std::string_view sent, std::string_view known);

// Like is_same_name(), but also allows one typing error: a byte that is missing, added or replaced, or two
// neighbours that are swapped. A known name of fewer than five letters allows none, because one letter makes
// another word of it.
bool is_similar_name(std::string_view sent, std::string_view known);

// Returns the name among `known` that the sender of an unknown name must have meant, or nothing. The result
// borrows from `known`, which is a range of strings.
std::optional<std::string_view> intended_name(std::string_view sent, const auto& known) {
  for (const auto matches : {is_same_name, is_similar_name})
    for (const std::string_view name : known)
      if (matches(sent, name)) return name;
  return std::nullopt;
}

}  // namespace queen
