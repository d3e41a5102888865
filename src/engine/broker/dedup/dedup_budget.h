// Divides QUEEN_DEDUP_MEMORY_MB among its users. All values are bytes.
#pragma once

#include <algorithm>
#include <cstdint>

#include "store/store.h"

namespace queen::broker {

struct DedupBudget {
  std::uint64_t total = 0;

  // The buffer in which a run is sorted.
  std::uint64_t sort_bytes() const { return total / 16; }
  std::uint64_t filter_bytes_max() const { return total / 2; }
  // Returns the memory for append rows: a quarter of what the sort buffer and a filter of twice the current
  // size leave. The other three quarters are for the planner's index of the rows, for a checkpoint of them,
  // and for heap memory that is freed but not reused yet.
  std::uint64_t row_bytes(std::uint64_t filter_bytes) const {
    return (total - sort_bytes() - std::min(2 * filter_bytes, filter_bytes_max())) / 4;
  }
};

// Returns the memory that the append rows are charged with. Takes the store's read lock.
inline std::uint64_t append_row_bytes(const store::SharedStore& store) {
  return store.read()->typed_size(store::Keyspace::txns).bytes;
}

}  // namespace queen::broker
