// Tells which messages wait for a limit instead of for consumers.
#pragma once

#include "query/state/partition_stats.h"

namespace queen::query {

// Use one finder for one scan of one queue. A rate limit counts as reached until half of its burst is
// available, because even a rate that is in full use has some tokens just before each delivery.
class LimitFinder {
 public:
  // Returns the limit that the backlog of `cursor` waits for. The limits of a whole group are checked once,
  // at its first partition. Call it under the store lock.
  std::optional<Limit> find(const store::View& view, Pid pid, const store::Partition& row,
                            const CursorState& cursor, std::int64_t now_us);

 private:
  std::map<std::string, std::optional<Limit>, std::less<>> of_groups_;
};

// Returns nullopt if the queue has no maxSize.
std::optional<BoundedSize> bounded_size(const store::View& view, std::string_view tenant,
                                        std::string_view queue);

}  // namespace queen::query
