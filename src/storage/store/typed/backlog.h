// The backlog of a queue that has a maxSize; see docs/internals/state.md. Its counters are a function of the
// rows, so they are not stored: effects keep them current, and a boot counts them. Other queues have none.
#pragma once

#include <algorithm>

#include "store/schema/topic_rows.h"
#include "store/view.h"

namespace queen::store {

// The backlog that is compared with a queue's maxSize. All counts are of messages.
struct BoundedBacklog {
  std::int64_t max_size = 0;
  std::int64_t messages = 0;  // unsettled by the slowest group, plus `staged`
  std::int64_t staged = 0;    // staged by open Kafka transactions
  // The registered group with the largest backlog. Null if the unregistered groups have a larger one.
  const Group* slowest = nullptr;
  bool counting = false;  // `messages` is still being counted and may be too low, so room() is 0

  std::int64_t room() const { return counting ? 0 : std::max<std::int64_t>(max_size - messages, 0); }
  bool full() const { return room() == 0; }
};
// Returns nullopt if the queue does not exist or has no maxSize. The time is linear in its groups.
std::optional<BoundedBacklog> bounded_backlog(const View& view, QueueId queue);
std::optional<BoundedBacklog> bounded_backlog(const View& view, std::string_view tenant,
                                              std::string_view queue);

// Builds the counters of a queue from its rows. After `visits` they may be incomplete; see continue_count().
// Returns nullopt if the queue has no maxSize.
std::optional<BacklogCounters> count_backlog(const View& view, const Queue& queue,
                                             std::size_t visits = SIZE_MAX);
// Adds further partitions to incomplete counters: at least one, if any is left, and then more until about
// `visits` pairs of a partition and a group have been counted.
void continue_count(const View& view, QueueId queue, BacklogCounters& counters,
                    std::size_t visits = SIZE_MAX);
// Counts the group's backlog anew, for up to one View::index_step(). Call it after the group has been
// registered or deleted, or its subscription has changed.
void recount_group(View& view, const Group& group);
// Adds the records of a row of `staged` (sign 1), or takes them away (sign -1).
void count_staged(BacklogCounters& counters, const Queue& queue, std::int64_t producer_id,
                  const StagedRow& row, int sign);

// Returns the time from which the partition's append rows must not be evicted, or kNever. The backlog of a
// group that subscribed at a time and has no cursor in the partition is computed from those rows.
std::int64_t counted_from_us(const View& view, Pid pid, const Partition& partition);

// A scope guard that keeps the counters right while one partition changes: the constructor subtracts what the
// partition contributes, and the destructor adds it again. It covers changes of the partition's row and
// appends or, if a group is given, of that group's cursor.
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
