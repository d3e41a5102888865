// Derives the counts and statuses of a partition's messages from its cursors.
//
// The store keeps no status for a message. Each group has one cursor in a partition, which says up to which
// offset the group has settled the messages, and which offsets it has leased. The counts follow from those,
// in time that depends on the number of groups and not on the number of messages:
//
//   offset     0 1 2 3 4 5 6 7 8 9        x = settled, L = leased
//   group a    x x x x x x L L . .
//   group b    x x x L L . . . . .        completed: 0..2   processing: 3, 4, 6, 7   pending: 5, 8, 9
//
// A message is completed once the slowest named group has settled it; the cursor of queue mode decides only
// if no named group has a cursor. A later message is processing while any live lease covers it, and otherwise
// pending. Two cases need more than the stored cursors:
//
// - A registered group has no cursor in a partition until it first reads there. It gets an implied cursor at
//   the offset where it will start, or messages that it has yet to read would count as completed.
// - A redriven message is unsettled although it is behind its group's cursor, so it is added to the backlog.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "base/small_vector.h"
#include "qlog/queue_logs.h"
#include "query/log_time.h"
#include "query/resources.h"
#include "query/store_scan.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::query {

struct OffsetRange {
  std::int64_t first = 0, last = 0;  // both inclusive
};
using OffsetRanges = SmallVector<OffsetRange, 2>;
// Sorts the ranges, and joins those that overlap or are adjacent.
void coalesce(OffsetRanges& ranges);
// Returns whether one of `ranges`, which must be disjoint and ascending, contains `offset`.
bool in_ranges(const OffsetRanges& ranges, std::int64_t offset);

// A group's position and lease in one partition.
struct CursorState {
  SharedBytes group;
  std::int64_t committed = -1;
  bool implied = false;  // the group is registered and has unread messages, but no cursor yet
  std::optional<std::int64_t> lease_expires{};   // when the lease ends; empty unless it is live
  std::int64_t leased_from = 0, leased_to = -1;  // the unsettled offsets of a lease, which may have expired
  bool on_redriven = false;   // the lease covers dead letters that are being delivered again
  std::int64_t redriven = 0;  // how many dead letters at or below `committed` await redelivery to the group
  std::uint64_t consumed = 0;
  // The group can read below the log's start, from the lake or from compacted records.
  bool beyond_log = false;
  bool held = false;  // a message with no retries left stops the group here until an operator acts

  bool queue_mode() const;
  // Returns the next offset that the group will read, which may be beyond the partition's end.
  std::int64_t next(const store::Partition& row) const {
    return std::max(committed + 1, beyond_log ? 0 : row.log_start);
  }
  // unread() counts the messages after the cursor, backlog() adds the dead letters that await redelivery, and
  // processing() counts the messages under a live lease. The first two include leased messages.
  std::int64_t unread(const store::Partition& row) const {
    return std::max<std::int64_t>(0, row.last_offset + 1 - next(row));
  }
  std::int64_t backlog(const store::Partition& row) const { return unread(row) + redriven; }
  std::int64_t processing() const {
    return lease_expires ? std::max<std::int64_t>(0, leased_to + 1 - leased_from) : 0;
  }
  bool leases(std::int64_t offset) const {
    return lease_expires && offset >= leased_from && offset <= leased_to;
  }
};
using CursorStates = std::vector<CursorState>;

// Reads the cursors of a queue's partitions. For a group that has no cursor in a partition, it adds an
// implied one where the group will start, provided that the group was registered when the reader was
// constructed.
class CursorReader {
 public:
  struct Registered {
    SharedBytes group;
    std::int64_t since_us = 0;
  };

  // With `only`, it reads the cursors of that group alone.
  CursorReader(const store::View& view, const store::Queue& queue,
               std::optional<std::string> only = std::nullopt);
  // Returns the partition's cursors, ordered by group. The result is valid until the next call. A lease
  // counts as live if it ends after `now_us`.
  const CursorStates& read(const store::View& view, Pid pid, const store::Partition& partition,
                           std::int64_t now_us);
  const std::vector<Registered>& registered() const { return registered_; }

 private:
  std::optional<std::string> only_;
  std::vector<Registered> registered_;
  CursorStates cursors_;
};

// Returns the group's stored cursor, or null if it has none. An implied cursor, which only estimates where a
// group will start, is not returned.
const CursorState* find_cursor(const CursorStates& cursors, std::string_view group);
// Returns the last offset that the slowest named consumer group has consumed. If no named group has a cursor,
// returns that of the default group (queue mode), or -1 if that has no cursor either.
std::int64_t consumed_to(const CursorStates& cursors);
// Returns the first retained offset that the slowest consumer group has not consumed.
inline std::int64_t first_unconsumed(const store::Partition& row, const CursorStates& cursors) {
  return std::max(consumed_to(cursors) + 1, row.log_start);
}
// Returns the unconsumed offsets that any group has under a live lease, as disjoint ascending ranges.
OffsetRanges leased_ranges(const CursorStates& cursors);
// Returns the deliveries and failures of the message at `offset`. A cursor records them only for its next
// message and its last batch, so the result is zero for any other offset.
Attempts attempts_at(store::CursorRow cursor, const store::Partition& partition, std::int64_t offset,
                     std::int64_t now_us);

// Counts the log files of a set of partitions. A shared log is counted once.
class QueueSegments {
 public:
  explicit QueueSegments(const qlog::QueueLogs& logs) : logs_(logs), layout_(logs.layout()) {}
  void add(LogId queue_id, Pid pid);
  std::uint64_t count() const { return count_; }

 private:
  const qlog::QueueLogs& logs_;
  const qlog::Layout layout_;
  std::vector<LogId> counted_;
  std::uint64_t count_ = 0;
};

// Counts a partition's messages by status. It does not set `dead_letter` or `retained_bytes`, which callers
// may read for the whole queue instead.
MessageStats message_stats(const store::Partition& row, const CursorStates& cursors);
std::int64_t dead_letters_of(const store::View& view, Pid pid);
// Returns the queue's counters, such as its pushed messages and retained bytes, or zeros if the queue does
// not exist.
store::QueueCounters counters_of(const store::View& view, std::string_view tenant, std::string_view queue);

// Scans the partitions of a queue together with their cursors.
class CursorScan {
 public:
  // `store` and `clock` must outlive the scan.
  CursorScan(const store::SharedStore& store, Clock& clock, std::string_view tenant, std::string_view queue)
      : clock_(clock), partitions_(store, tenant, queue) {}

  // These narrow the scan. Call them before it begins.
  void skip_settled() { partitions_.visit_only(PartitionScan::Only::unsettled); }
  void read_only_group(std::string group) { group_ = std::move(group); }

  using Visit = FunctionRef<bool(const store::View& view, Pid pid, const store::Partition& partition,
                                 const CursorStates& cursors)>;
  // Visits the next batch of partitions under the store's lock. Returns false when none remain or `visit` has
  // returned false.
  bool step(Visit visit);
  // Visits all remaining partitions, releasing the store's lock between batches.
  void run(Visit visit);
  // Returns the time (log_time_us()) at which the scan began its current batch of partitions. It is valid
  // during a visit.
  std::int64_t now_us() const { return now_us_; }

 private:
  Clock& clock_;
  PartitionScan partitions_;
  std::optional<std::string> group_;
  std::optional<CursorReader> reader_;
  std::int64_t now_us_ = 0;
};

}  // namespace queen::query
