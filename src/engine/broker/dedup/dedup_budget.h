// Divides QUEEN_DEDUP_MEMORY_MB among its users. All values are bytes.
#pragma once

#include <algorithm>
#include <cstdint>

#include "store/store.h"

namespace queen::broker {

struct DedupBudget {
  std::uint64_t total = 0;

  // Returns the size of the buffer in which transaction ids are sorted for a new file of the deduplication
  // index.
  std::uint64_t sort_bytes() const { return total / 16; }
  std::uint64_t filter_bytes_max() const { return total / 2; }
  // Returns how much of deduplication's memory may go to the store's rows of recent transaction ids. Room is
  // first set aside for sorting ids and for the Bloom filter to double. The rows get a quarter of the rest;
  // the other three quarters cover their index in the planner, their checkpoint and freed heap memory.
  std::uint64_t row_bytes(std::uint64_t filter_bytes) const {
    return (total - sort_bytes() - std::min(2 * filter_bytes, filter_bytes_max())) / 4;
  }
};

// Returns the memory of the store's append rows, which hold the transaction ids of recent messages. Takes the
// store's read lock.
inline std::uint64_t append_row_bytes(const store::SharedStore& store) {
  return store.read()->typed_size(store::Keyspace::txns).bytes;
}

}  // namespace queen::broker
