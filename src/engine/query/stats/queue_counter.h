// One pass over the partitions of a queue, which can be suspended between batches.
#pragma once

#include <string>
#include <vector>

#include "base/clock.h"
#include "query/read/reader.h"
#include "query/resources.h"
#include "query/state/partition_stats.h"
#include "query/stats/limits.h"

namespace queen::query {

// Counts the messages and backlogs of a queue, one batch of partitions at a time. Call it from one thread at
// a time, and without the store lock. Calls may block on the disk.
class QueueCounter {
 public:
  // The arguments that are passed by reference must outlive this object.
  QueueCounter(const store::SharedStore& store, const Reader& reader, Clock& clock, std::string tenant,
               std::string queue);

  // Counts the next batch of partitions. Returns nullopt while partitions remain, and then the counts, after
  // which it must not be called again.
  std::optional<QueueCounts> step();

 private:
  struct Registration {
    store::GroupId group;
    Backlog* backlog;
    // The time from which the group reads messages; empty if it reads them all.
    std::optional<std::int64_t> since_us;
  };
  // A partition's backlog whose first offset or age must be looked up in the log's index, which is done once
  // the store lock is released.
  struct Deferred {
    Backlog* backlog;
    Pid pid;
    std::int64_t first = 0, end = 0;
    // If set, the backlog is the partition's messages from this time on, and the log's index must be searched
    // to count them.
    std::optional<std::int64_t> since_us;
  };

  void add_partition(const store::View& view, Pid pid, const store::Partition& row,
                     const CursorStates& cursors);
  Backlog& backlog_of(std::string_view group);
  GroupFlow* flow_of(const store::View& view, std::string_view group, Pid pid, const store::Partition& row);
  void add_flow(const store::View& view, Pid pid, const store::Partition& row, const CursorState& cursor);
  void add_unread(const store::View& view, Backlog& backlog, const Registration& registration, Pid pid,
                  const store::Partition& row);
  void add_backlog(const store::View& view, Backlog& backlog, Pid pid, const store::Partition& row,
                   std::int64_t first, std::int64_t messages);
  void keep_oldest(const store::View& view, Backlog& backlog, std::int64_t timestamp, Pid pid) const;
  void resolve(Deferred& deferred);

  const store::SharedStore& store_;
  const Reader& reader_;
  Clock& clock_;
  const std::string tenant_, queue_;
  const std::uint64_t queue_id_;
  CursorScan scan_;
  LimitFinder limits_;
  std::vector<Registration> registrations_, sinks_;
  std::vector<Deferred> deferred_;
  QueueCounts counts_;
};

}  // namespace queen::query
