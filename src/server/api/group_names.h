// The names by which people call a consumer group. Routes differ in theirs, and a request whose group is
// ignored would take or complete the messages of the default group.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

#include "base/spelling.h"

namespace queen::api {

inline bool is_name_for_group(std::string_view name) {
  constexpr auto kNames =
      std::to_array<std::string_view>({"consumerGroup", "consumerGroupId", "consumerGroupName", "group",
                                       "groupId", "group.id", "groupName", "cg"});
  return std::ranges::any_of(kNames, [name](std::string_view one) { return is_same_name(name, one); });
}

}  // namespace queen::api
