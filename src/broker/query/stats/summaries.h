// Statistics of queues and their consumer groups, for callers that poll.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "store/schema/rows.h"

namespace queen::broker {

// Unconsumed messages, including leased ones.
struct Backlog {
  std::int64_t messages = 0, processing = 0;
  std::uint64_t partitions = 0;           // that have any
  std::optional<std::int64_t> oldest_at;  // timestamp of the oldest
  std::string oldest_partition;
};

// The result of one pass over the partitions of a queue. It is not a snapshot.
struct QueueCounts {
  std::int64_t counted_at = 0;  // wall time at the end of the pass
  std::uint64_t partitions = 0;
  std::int64_t retained = 0;              // messages
  std::int64_t pushed = 0, consumed = 0;  // since the queue was created; `consumed` sums all cursors
  Backlog backlog;                        // as MessageStats::unconsumed
  std::map<std::string, Backlog> groups;  // as Resources::depth()
};

// Messages per second between two passes, over all nodes.
struct QueueRates {
  double pushed = 0, consumed = 0;
};

struct QueueSummaryView {
  std::string name;
  store::QueueRow row;
  std::int64_t dead_letters = 0, retained_bytes = 0;  // always current
  std::optional<QueueCounts> counts;                  // empty until the first pass has ended
  std::optional<QueueRates> rates;                    // empty until the second
};

}  // namespace queen::broker
