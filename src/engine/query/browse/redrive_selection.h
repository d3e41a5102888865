// Finds the dead letters that a redrive takes next.
#pragma once

#include <vector>

#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::query {

struct RedriveSelection {
  std::vector<Uuid> oldest;   // by time of failure, then by partition and offset
  std::uint64_t later = 0;    // further matches
  std::uint64_t skipped = 0;  // matches that cannot be redriven
};

// Scans all dead letters of the queue (store_scan.h), in memory that depends only on `oldest_max`.
// Thread-safe.
RedriveSelection select_for_redrive(const store::SharedStore& store, std::string_view tenant,
                                    std::string_view queue, const store::RedriveFilter& filter,
                                    std::size_t oldest_max);

}  // namespace queen::query
