// Looks up the offset ranges and timestamps of appends, in the append rows or, after eviction, the log index.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/result.h"
#include "qlog/queue_logs.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::broker {

struct AppendSpan {
  std::int64_t base = 0, end = 0;  // offsets, both inclusive
  std::int64_t created_at = 0;
};

// Thread-safe. Methods take the store's read lock, and release it before blocking on the disk. `queue_id` is
// Layout::queue_id(). Errors: as QueueLogs::locate().
class AppendIndex {
 public:
  AppendIndex(const store::SharedStore& store, qlog::QueueLogs& logs) : store_(store), logs_(logs) {}

  // Returns up to `max_count` appends in descending order, starting with the one that contains `offset`. It
  // is empty only if no message is at or below `offset`. Offsets lost to corruption are skipped.
  Result<std::vector<AppendSpan>> down_from(Pid pid, std::uint64_t queue_id, std::int64_t offset,
                                            std::int64_t log_start, std::size_t max_count);
  // Returns the timestamp of the message at `offset`, or nullopt if it was removed.
  Result<std::optional<std::int64_t>> timestamp(Pid pid, std::uint64_t queue_id, std::int64_t offset);
  // Returns the first offset in [from, end) with a timestamp at or after `since_us`, or `end`.
  Result<std::int64_t> first_at_or_after(Pid pid, std::uint64_t queue_id, std::int64_t from, std::int64_t end,
                                         std::int64_t since_us);

 private:
  std::vector<AppendSpan> rows_down(Pid pid, std::int64_t offset, std::int64_t log_start,
                                    std::size_t max_count);
  Result<std::optional<AppendSpan>> in_log(Pid pid, std::uint64_t queue_id, std::int64_t offset);

  const store::SharedStore& store_;
  qlog::QueueLogs& logs_;
};

}  // namespace queen::broker
