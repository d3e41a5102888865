// The retention rules, shared by the scanner, which proposes deletions, and the planner, which rechecks them.
// Times are µs since the epoch. `now_us` is the entry's timestamp in the planner and an estimate of it in the
// scanner.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "store/schema/rows.h"
#include "store/view.h"

namespace queen::machine {

// An append is eligible for removal if its timestamp is below a cutoff. A disabled cutoff is kNever.
struct Cutoffs {
  static constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::min();
  std::int64_t all = kNever;        // from retentionSeconds
  std::int64_t completed = kNever;  // from completedRetentionSeconds; applies only if completed() is true
  std::int64_t wait = kNever;       // from maxWaitTimeSeconds
  std::int64_t txns = kNever;       // for forgetting transaction ids; applies only below log_start
  // For evicting append rows. Equals `txns`, or is earlier if pops need the rows to evaluate a delay or
  // window.
  std::int64_t rows = kNever;

  // Returns the latest cutoff that deletes messages, or kNever if the queue keeps them forever.
  std::int64_t furthest() const;
};
// `sink_end_us` is the committed end time of the sink named by the queue's retention hold, if any.
// `txn_window_min_us` is the minimum time for which transaction id hashes are kept.
Cutoffs cutoffs_of(const store::QueueRow& queue, std::int64_t now_us, std::optional<std::int64_t> sink_end_us,
                   std::int64_t txn_window_min_us);

// Like cutoffs_of(), as if the queue had no retention hold.
Cutoffs cutoffs_without_hold(const store::QueueRow& queue, std::int64_t now_us,
                             std::int64_t txn_window_min_us);

// `retentionMessages` and `retentionBytes`; 0 = no limit. The oldest messages of a partition are removed for
// as long as the others still reach one of the limits. The count is exact. The size is that of whole appends,
// uncompressed, so the newest append always stays.
struct RetentionLimits {
  std::int64_t messages = 0, bytes = 0;

  RetentionLimits() = default;
  explicit RetentionLimits(const store::QueueRow& queue)
      : messages(queue.retention_messages), bytes(queue.retention_bytes) {}
  bool operator==(const RetentionLimits&) const = default;
  bool any() const { return messages > 0 || bytes > 0; }
  bool reached_by(std::int64_t kept_messages, std::int64_t kept_bytes) const {
    return (messages > 0 && kept_messages >= messages) || (bytes > 0 && kept_bytes >= bytes);
  }
  // Returns whether retention may have something to remove. If only the size is exceeded, the oldest append
  // may still have to stay, because the others alone would fall below the limit.
  bool exceeded_by(const store::Partition& partition) const {
    return reached_by(partition.last_offset - partition.log_start, partition.retained_bytes - 1);
  }
};

// The limits remove no message with a timestamp from `from_us` on, because `sink` has yet to commit it.
struct LimitsHold {
  std::int64_t from_us = std::numeric_limits<std::int64_t>::max();
  std::string sink = {};
};
// A limit on size or count can be exceeded long before a sink's window closes. So unlike retention by age,
// these limits wait for every sink that mirrors the queue, as well as for the sink of the retention hold.
// They wait at most retentionSinkHoldMaxSeconds. `queue.row` must be set.
LimitsHold limits_hold(const store::View& view, const store::Queue& queue, std::int64_t now_us);

// For a queue that is read beyond retention: returns a time such that retention by age has removed no newer
// message from the log.
std::int64_t removed_before_us(const store::QueueRow& queue, std::int64_t now_us);
// Carries the time of removed_before_us(), and the time of the last purge, over from `old` to the options
// that replace it.
void keep_history_times(store::QueueRow& row, const store::QueueRow& old, std::int64_t now_us);

// Returns the timestamp from which pops need the append rows in memory, to evaluate a delay or window buffer.
std::int64_t rows_needed_from(const store::QueueRow& queue, std::int64_t now_us);

// Append rows created before the time in this flag may have been evicted inside the deduplication window.
inline constexpr std::string_view kEvictedBeforeFlag = "rows_evicted_before";
// Returns the time in kEvictedBeforeFlag, or 0 if no row was evicted early. It never decreases.
std::int64_t evicted_before_us(const store::View& view);

// The progress of a partition's consumer groups.
struct Completion {
  // The lowest committed offset of any cursor, and the earliest subscription start of any registered group
  // without a cursor. Each is nullopt if there is no such group.
  std::optional<std::int64_t> committed;
  std::optional<std::int64_t> wanted_us;
  // Some group has acknowledged each retained message up to this offset. A cursor acknowledged the
  // `total_consumed` messages that end at its committed offset, and says nothing about earlier ones.
  std::int64_t acknowledged = -1;
};
struct RegisteredGroup {
  store::GroupId group;
  std::int64_t wanted_us = 0;
};
std::vector<RegisteredGroup> registered_groups(const store::View& view, const store::Queue& queue);
Completion completion_of(const store::View& view, Pid pid, std::int64_t log_start,
                         const std::vector<RegisteredGroup>& groups);
// Returns whether the retained messages up to the append that ends at `last_offset` were acknowledged, and no
// group still wants them.
bool completed(const Completion& completion, std::int64_t last_offset, std::int64_t timestamp);

// Returns whether retention may delete the messages of the append that ends at `last_offset`.
bool message_due(const Cutoffs& cutoffs, const Completion& completion, std::int64_t last_offset,
                 std::int64_t timestamp);

// Returns whether the partition is empty and has been idle for `cleanup_us`. Its hashes and append rows must
// be gone too, because a recreated partition could not deduplicate against them.
bool partition_dead(const store::View& view, Pid pid, const store::Partition& partition, std::int64_t now_us,
                    std::int64_t cleanup_us);

}  // namespace queen::machine
