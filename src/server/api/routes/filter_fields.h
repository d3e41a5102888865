// How responses show the filter of a consumer group.
#pragma once

#include <string_view>

#include "api/route.h"

namespace queen::api {

// Both are left out for a group without a filter.
struct FilterFields {
  Omitted<bool> filtered{};
  Omitted<JsonValue> where{};
  static constexpr std::array kFields{
      field("filtered",
            "The group has a filter. Its lag counts every message from a partition's next match on."),
      field("where", "The filter, as a list of conditions.")};

  // Borrows `json`, which is a store::GroupRow::filter.
  static FilterFields of(std::string_view json) {
    if (json.empty()) return {};
    return {.filtered = true, .where = JsonValue{.kind = JsonKind::array, .text = json}};
  }
};
BOOST_DESCRIBE_STRUCT(FilterFields, (), (filtered, where))

}  // namespace queen::api
