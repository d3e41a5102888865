// The list of a tenant's queues, at several levels of detail.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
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
  names,       // list only the queues' names and options
  partitions,  // also count each queue's partitions
  stats,       // also count each queue's messages by status
  counts,      // also count the tenant's KV entries and timers
};
// A page of the queues. Only those on it are counted.
struct QueueChoice {
  // Null = all. It is called under the store's lock.
  std::function<bool(std::string_view name)> matches{};
  std::size_t offset = 0, limit = SIZE_MAX;

  bool has(std::string_view name) const { return !matches || matches(name); }
  void cut_page(auto& matching) const {
    const std::size_t first = std::min(offset, matching.size());
    matching.resize(first + std::min(limit, matching.size() - first));
    matching.erase(matching.begin(), matching.begin() + static_cast<std::ptrdiff_t>(first));
  }
};
struct QueuesResponse {
  std::vector<QueueSummary> queues;         // newest first
  std::uint64_t kv_rows = 0, kv_bytes = 0;  // the tenant's KV entries, and the size of their keys and values
  // The tenant's pending timers, and the size of their keys and rows.
  std::uint64_t timer_rows = 0, timer_bytes = 0;
  std::uint64_t matching = 0;  // the queues on all pages
};

}  // namespace queen::query
