// Tells which messages wait for a limit instead of for consumers.
#pragma once

#include "query/state/partition_stats.h"

namespace queen::query {

// Finds the rate or concurrency limit that delays a group's messages. Use one finder for one scan of one
// queue. A rate limit counts as reached until half of its burst is available, because even a rate that is in
// full use has some tokens just before each delivery.
class LimitFinder {
 public:
  // Returns the limit that delays delivery of the messages after `cursor`, if any. Limits that apply to a
  // whole group are evaluated at its first partition and then cached. Call it under the store lock.
  std::optional<Limit> find(const store::View& view, Pid pid, const store::Partition& row,
                            const CursorState& cursor, std::int64_t now_us);

 private:
  std::map<std::string, std::optional<Limit>, std::less<>> of_groups_;
};

// Returns the backlog that counts against the queue's option maxSize, or nullopt if that option is not set.
std::optional<BoundedSize> bounded_size(const store::View& view, std::string_view tenant,
                                        std::string_view queue);

}  // namespace queen::query
