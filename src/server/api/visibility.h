// What the listings of queues show to a caller with grants.
#pragma once

#include "api/route.h"
#include "query/visibility.h"

namespace queen::api {

using RowPlace = query::Visibility::Place;

// Shows what the caller may `read`. It borrows the request.
inline query::Visibility visible_to(const Request& request) {
  if (!request.restricted()) return {};
  return {[&rights = request.rights()](const RowPlace& at) {
    const Names partition = at.any_partition ? Names::some() : at.partition;
    return rights.allows(Action::read,
                         Resource::queue(at.queue, partition, at.group ? at.group : Names::some()));
  }};
}

// Returns the rows that are visible at `place_of(row)`.
template <class Row>
std::vector<Row> visible_rows(const Request& request, std::vector<Row> rows,
                              RowPlace (*place_of)(const std::type_identity_t<Row>&)) {
  std::erase_if(rows, [&, visible = visible_to(request)](const Row& row) { return !visible(place_of(row)); });
  return rows;
}
// For rows that sum all partitions of the queue `name`.
template <class Row>
std::vector<Row> visible_queues(const Request& request, std::vector<Row> rows) {
  return visible_rows(request, std::move(rows), [](const Row& row) { return RowPlace{row.name}; });
}

// For what several actions allow. Returns one that the caller has, or else the first, for the refusal.
inline Action any_action(const Request& request, std::initializer_list<Action> actions,
                         const Resource& resource) {
  const auto* found =
      std::ranges::find_if(actions, [&](Action one) { return request.rights().allows(one, resource); });
  return found != actions.end() ? *found : *actions.begin();
}

}  // namespace queen::api
