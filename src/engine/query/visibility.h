// Says which rows a caller may see in a listing. Reads apply it before they page, rank or sum, so that no
// count or position reveals a hidden row.
#pragma once

#include <functional>
#include <optional>
#include <string_view>

namespace queen::query {

struct Visibility {
  // The queue, partition and group to which a row belongs.
  struct Place {
    // An empty name means that the row may belong to any queue or partition, so all of them must be visible.
    std::optional<std::string_view> queue{}, partition{};
    std::optional<std::string_view> group{};  // empty if the row belongs to no group
    bool any_partition = false;               // asks whether some partition of the queue is visible
  };

  bool everything() const { return !shows; }
  bool operator()(const Place& place) const { return everything() || shows(place); }

  std::function<bool(const Place&)> shows{};  // is called on any thread, also under the store's lock
};

}  // namespace queen::query
