// Reads optional fields of tokens and JWKs. Internal to this module.
#pragma once

#include <algorithm>
#include <boost/json/value.hpp>
#include <string_view>

namespace queen::auth {

// Returns an empty view if the field is absent or not a string.
inline std::string_view string_field(const boost::json::object& object, std::string_view name) {
  const boost::json::value* field = object.if_contains(name);
  return field != nullptr && field->is_string() ? std::string_view(field->get_string()) : std::string_view();
}

// Returns true if the field is a list that has the string `wanted`.
inline bool list_field_contains(const boost::json::object& object, std::string_view name,
                                std::string_view wanted) {
  const boost::json::value* field = object.if_contains(name);
  if (field == nullptr || !field->is_array()) return false;
  return std::ranges::any_of(field->get_array(), [wanted](const boost::json::value& item) {
    return item.is_string() && std::string_view(item.get_string()) == wanted;
  });
}

}  // namespace queen::auth
