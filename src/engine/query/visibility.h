// What a listing may show. Reads that page, rank or sum apply it first, so that no figure tells of the rest.
#pragma once

#include <functional>
#include <optional>
#include <string_view>

namespace queen::query {

struct Visibility {
  // Where a row belongs.
  struct Place {
    std::optional<std::string_view> queue{}, partition{};  // empty: the row may be of any, so all are needed
    std::optional<std::string_view> group{};               // empty: it is of no group
    bool any_partition = false;  // asks whether some partition of the queue is visible
  };

  bool everything() const { return !shows; }
  bool operator()(const Place& place) const { return everything() || shows(place); }

  std::function<bool(const Place&)> shows{};  // is called on any thread, also under the store's lock
};

}  // namespace queen::query
