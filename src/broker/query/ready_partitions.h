// A quick look at a consumer group's pending rows, to wake only as many long polls as can get messages.
#pragma once

#include <cstdint>
#include <optional>

#include "store/store.h"

namespace queen::broker {

struct ReadyPartitions {
  std::size_t count = 0;                // an upper bound, up to the limit that was asked for
  std::optional<std::int64_t> next_us;  // when the first of the others is ready, if there is one
};

// Counts the partitions that are ready for the group by log time `by_us`. Returns `limit` if the group is not
// registered, or has too many pending rows to tell quickly. Takes the store's read lock.
ReadyPartitions ready_partitions(const store::Store& store, BytesView group_key, std::int64_t by_us,
                                 std::size_t limit);

}  // namespace queen::broker
