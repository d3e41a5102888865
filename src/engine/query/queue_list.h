// The list of a tenant's queues, at several levels of detail.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "store/schema/rows.h"

namespace queen::query {

struct QueueSummary {
  std::string name;
  store::QueueRow row;
  std::uint64_t partitions = 0, segments = 0;
  std::int64_t total = 0, pending = 0, processing = 0, completed = 0, dead_letter = 0, retained_bytes = 0;
};
enum class QueueDetail : std::uint8_t {
  names,       // names and rows only
  partitions,  // also the number of partitions
  stats,       // also message statistics
  counts,      // also KV and timer totals
};
struct QueuesResponse {
  std::vector<QueueSummary> queues;               // newest first
  std::uint64_t kv_rows = 0, kv_bytes = 0;        // bytes of keys and values
  std::uint64_t timer_rows = 0, timer_bytes = 0;  // pending timers; bytes of keys and rows
};

}  // namespace queen::query
