// Derives a partition's statistics from its cursors. Functions that take the store require its read lock.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "broker/query/stats/resources.h"
#include "broker/query/store_scan.h"
#include "qlog/queue_logs.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::broker {

struct CursorState {
  SharedBytes group;
  std::int64_t committed = -1;
  std::optional<std::int64_t> lease_expires;  // of a live lease
  std::int64_t leased_to = -1;                // its last offset
  std::uint64_t consumed = 0;
  std::uint32_t retries = 0;  // of the batch at the cursor

  bool queue_mode() const;
};

using CursorStates = std::vector<CursorState>;

// Replaces `out` with the partition's cursors, ordered by group. A lease is live if it ends after `now_us`.
void read_cursors(const store::Store& store, Pid pid, std::int64_t now_us, CursorStates& out);
// Returns null if the group has no cursor.
const CursorState* find_cursor(const CursorStates& cursors, std::string_view group);

// Returns the last offset consumed by the slowest named group, else by queue mode, else -1.
std::int64_t consumed_to(const CursorStates& cursors);

// Counts the log files of a set of partitions. A shared log is counted once.
class QueueSegments {
 public:
  explicit QueueSegments(const qlog::QueueLogs& logs) : layout_(logs.layout()), files_(logs.files()) {}
  void add(LogId queue_id, Pid pid);
  std::uint64_t count() const { return count_; }

 private:
  const qlog::Layout layout_;
  const std::map<LogId, std::vector<std::uint32_t>> files_;
  std::vector<LogId> counted_;
  std::uint64_t count_ = 0;
};

// Does not set dead_letter or retained_bytes, which callers may read for the whole queue instead.
MessageStats message_stats(const store::Partition& row, const CursorStates& cursors);
std::int64_t dead_letters_of(const store::Store& store, Pid pid);
// Returns zeros if the queue does not exist.
store::QueueCounters counters_of(const store::Store& store, std::string_view tenant, std::string_view queue);

// Returns the time for lease expiry checks. It includes the wall clock, as an idle node applies no entries.
std::int64_t lease_now_us(const store::Store& store, Clock& clock);

// Scans the partitions of a queue together with their cursors. Use it without the store lock.
class CursorScan {
 public:
  // `store` and `clock` outlive it.
  CursorScan(const store::Store& store, Clock& clock, std::string_view tenant, std::string_view queue)
      : store_(store), clock_(clock), partitions_(store, tenant, queue) {}

  using Visit = FunctionRef<bool(Pid pid, const store::Partition& partition, const CursorStates& cursors)>;
  // As RowScan::step().
  bool step(Visit visit);
  // Runs all remaining steps.
  void run(Visit visit);
  // During a visit, the lease_now_us() of its step.
  std::int64_t now_us() const { return now_us_; }

 private:
  const store::Store& store_;
  Clock& clock_;
  PartitionScan partitions_;
  CursorStates cursors_;
  std::int64_t now_us_ = 0;
};

}  // namespace queen::broker
