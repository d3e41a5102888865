// Finds the dead letters that a redrive takes next.
#pragma once

#include <vector>

#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::query {

struct RedriveSelection {
  // The ids of the oldest matching dead letters, by time of failure, partition and offset.
  std::vector<Uuid> oldest;
  std::uint64_t later = 0;    // how many more dead letters match the filter, beyond those in `oldest`
  std::uint64_t skipped = 0;  // how many dead letters match the filter but cannot be redriven
};

// Returns up to `oldest_max` of the queue's oldest dead letters that match `filter` and can be delivered
// again. Scans all its dead letters, in memory that depends only on `oldest_max`. Thread-safe.
RedriveSelection select_for_redrive(const store::SharedStore& store, std::string_view tenant,
                                    std::string_view queue, const store::RedriveFilter& filter,
                                    std::size_t oldest_max);

}  // namespace queen::query
