// The backlog of a queue that has a maxSize; see docs/internals/state.md. Its counters are a function of the
// rows, so they are not stored: effects keep them current, and a boot counts them. Other queues have none.
#pragma once

#include <algorithm>

#include "store/schema/topic_rows.h"
#include "store/view.h"

namespace queen::store {

// What is compared with maxSize. Counts are of messages.
struct BoundedBacklog {
  std::int64_t max_size = 0;
  std::int64_t messages = 0;  // those of the slowest group, and the staged ones
  std::int64_t staged = 0;    // by open Kafka transactions
  // Null if no registered group is as slow as BacklogCounters::unregistered.
  const Group* slowest = nullptr;
  bool counting = false;  // `messages` may be too low until the count ends, so there is no room

  std::int64_t room() const { return counting ? 0 : std::max<std::int64_t>(max_size - messages, 0); }
  bool full() const { return room() == 0; }
};
// Returns nullopt if the queue does not exist or has no maxSize. The time is linear in its groups.
std::optional<BoundedBacklog> bounded_backlog(const View& view, QueueId queue);
std::optional<BoundedBacklog> bounded_backlog(const View& view, std::string_view tenant,
                                              std::string_view queue);

// Counts from the rows, as far as continue_count() gets. Returns nullopt without a maxSize.
std::optional<BacklogCounters> count_backlog(const View& view, const Queue& queue,
                                             std::size_t visits = SIZE_MAX);
// Counts at least one more partition, if any is left, and ends after `visits` pairs of a partition and a
// count.
void continue_count(const View& view, QueueId queue, BacklogCounters& counters,
                    std::size_t visits = SIZE_MAX);
// Call it after the group has been registered or deleted, or its subscription has changed. Takes up to one
// View::index_step().
void recount_group(View& view, const Group& group);
// Adds the records of a row of `staged` (sign 1), or takes them away (sign -1).
void count_staged(BacklogCounters& counters, const Queue& queue, std::int64_t producer_id,
                  const StagedRow& row, int sign);

// Returns the time from which the partition's appends must not be evicted, or kNever. They show where a group
// that has no cursor there begins.
std::int64_t counted_from_us(const View& view, Pid pid, const Partition& partition);

// Updates the counters for the changes to one partition during its lifetime: those of the partition's row and
// appends or, if a group is given, those of that group's cursor.
class BacklogUpdate {
 public:
  BacklogUpdate(View& view, QueueId queue, Pid pid, GroupId group = {})
      : view_(view), queue_(queue), pid_(pid), group_(group) {
    if (const BacklogCounters* counters = view.backlog_counters(queue)) add(counters_.emplace(*counters), -1);
  }
  ~BacklogUpdate() {
    if (counters_) finish();
  }
  BacklogUpdate(const BacklogUpdate&) = delete;
  BacklogUpdate& operator=(const BacklogUpdate&) = delete;

 private:
  void add(BacklogCounters& counters, int sign) const;
  void finish();

  View& view_;
  const QueueId queue_;
  const Pid pid_;
  const GroupId group_;
  std::optional<BacklogCounters> counters_;
};

}  // namespace queen::store
