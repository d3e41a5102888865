// Says which rows a caller may see in a listing. Reads apply it before they page, rank or sum, so that no
// count or position reveals a hidden row.
#pragma once

#include <functional>
#include <optional>
#include <string_view>

namespace queen::query {

struct Visibility {
  // The queue, partition and group to which a row of a listing belongs, for checking whether the caller may
  // see the row.
  struct Place {
    // Where the listed row belongs. If a name is not set, the row may belong to any queue or partition, so it
    // is shown only to a caller who may see them all.
    std::optional<std::string_view> queue{}, partition{};
    std::optional<std::string_view> group{};  // the consumer group of the listed row; empty if it has none
    bool any_partition = false;  // if set, it is enough that the caller may see some partition of the queue
  };

  bool everything() const { return !shows; }
  bool operator()(const Place& place) const { return everything() || shows(place); }

  // Returns whether the caller may see a row; if not set, every row is visible. It is called on any thread,
  // also under the store's lock.
  std::function<bool(const Place&)> shows{};
};

}  // namespace queen::query
