// Tracks each discovered partition of a queue: its read position, its buffered records and its frontier, the
// timestamp before which all its records have been read. Does no I/O.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <vector>

#include "sink/broker_port.h"
#include "sink/format/checkpoint.h"
#include "sink/format/manifest.h"
#include "sink/window/window_plan.h"

namespace queen::sink::detail {

// Timestamps for minus and plus infinity.
inline constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::min();
inline constexpr std::int64_t kForever = std::numeric_limits<std::int64_t>::max();

struct Partition {
  std::string name;
  std::optional<Uuid> id;
  std::uint64_t next = 0;  // read position
  std::int64_t last_offset = -1;
  std::uint64_t log_start = 0;
  std::int64_t created_at = 0, last_write_at = 0;
  std::int64_t read_up_to = kNever;    // lower bound on the timestamps of unread records
  std::int64_t caught_up_at = kNever;  // safe time at which no unread record remained
  std::uint64_t first_seen_attempt = 0;
  std::uint64_t last_seen_k = 0;
  std::uint32_t generation = 0;  // incremented on deletion, to invalidate in-flight reads
  bool position_pending = false;
  bool replaying = false;                   // `next` may be below committed or skipped records
  bool from_checkpoint = false;             // the initial position came from a checkpoint
  bool in_flight = false;                   // a fetch or a seek
  bool parked = false;                      // the last fetch made no progress; retry after an idle wait
  std::int64_t incarnation_start = kNever;  // older buffered records belong to an earlier incarnation
  RecordList buffer;                        // in timestamp order

  bool caught_up() const { return !position_pending && static_cast<std::int64_t>(next) > last_offset; }
};

// Engine state needed to merge one discovery page.
struct PageContext {
  std::int64_t safe_time = 0;
  std::uint64_t attempt = 0;
  std::uint64_t k = 0;                 // the window being filled
  bool from_log_start = false;         // applies to partitions without a checkpoint position
  std::optional<std::int64_t> t_prev;  // start of the open window, before this page
  bool inherited = false;              // an earlier run may have committed records of its partitions
};

// The last complete discovery pass.
struct CompletePass {
  std::uint64_t attempt = 0;  // 0 = none yet
  std::int64_t safe_time = kNever;
};

// The half-open interval [from, end).
struct TimeRange {
  std::int64_t from = kNever, end = kForever;
};

// The memory that a PartitionTable takes for a restored position.
inline std::uint64_t restored_bytes_of(const CheckpointPosition& position) {
  return 2 * (sizeof position + position.partition.size());
}

class PartitionTable {
 public:
  explicit PartitionTable(TrimErased trim_erased = {}) : trim_erased_(std::move(trim_erased)) {}
  void restore_positions(const Checkpoint& checkpoint);
  std::uint64_t restored_bytes() const { return restored_bytes_; }
  void merge(const ChangedRow& row, const PageContext& page);
  // Called at the end of a pass. Records older than `t_prev` are already committed or skipped.
  void merge_tombstones(const ChangedPage& page, std::int64_t t_prev);
  // Buffers the fetched records within `wanted`. Older records are already committed and are dropped; newer
  // ones stay unread. `issued_at` is the safe time when the fetch was issued.
  void apply_fetch(Partition& partition, std::uint32_t generation, FetchedEntry entry, TimeRange wanted,
                   std::int64_t issued_at);
  // Makes the partition fetchable again after a failed call.
  void release(Partition& partition);
  // Applies the result of a seek. `offset` is nullopt if the seek failed.
  void apply_seek(Partition& partition, std::uint32_t generation, std::optional<std::uint64_t> offset,
                  std::int64_t issued_at);
  void unpark_all();
  // The queue was deleted: every unread record is lost, and reads in flight are ignored.
  void drop_unread(std::int64_t safe_time);

  std::int64_t frontier(const Partition& partition, const CompletePass& pass) const;
  // Returns the smallest frontier, or nullopt if there are no partitions. Removes caught-up partitions from
  // future scans, so that idle partitions cost nothing.
  std::optional<std::int64_t> queue_frontier(const CompletePass& pass);
  // Returns the smallest frontier among the partitions that have unread records and are not parked.
  std::optional<std::int64_t> reading_from(const CompletePass& pass) const;
  // Return the partitions ready for a seek (by name) or a fetch (by frontier, then name).
  std::vector<Partition*> seek_candidates() const;
  std::vector<std::pair<std::int64_t, Partition*>> fetch_candidates(const CompletePass& pass) const;

  std::optional<std::int64_t> min_timestamp() const;     // over buffered records
  std::optional<std::int64_t> median_timestamp() const;  // by weight
  // Returns the (timestamp, weight) of each buffered append older than `cap`, sorted.
  std::vector<std::pair<std::int64_t, std::uint64_t>> weights_below(std::int64_t cap) const;
  // Removes and returns the records older than bounds.t_end, and the lost ranges. A range is kept for later
  // if it follows a record that stays buffered, or if its partition was created after the window.
  WindowPlan take_window(const WindowBounds& bounds);
  // Drops buffered records at or after `from`, to be reread later. Keeps those known to have left the log.
  void evict_from(std::int64_t from);
  // Adds lost ranges for a later window to report.
  void keep_lost(std::vector<LostRange> lost);
  // Lost ranges that may overlap committed windows. take_window() reports any that were not taken.
  void keep_unverified_lost(const OffsetRanges& lost);
  std::vector<RemovedRange> take_unverified_lost() { return std::exchange(unverified_lost_, {}); }
  bool has_unverified_lost() const { return !unverified_lost_.empty(); }
  // Whether a buffered record is known to be no longer in the log.
  bool buffers_removed_records() const;
  bool has_lost(std::int64_t created_before = kForever) const;
  std::uint64_t verified_lost() const { return count_of(lost_); }
  // Records in the log that were below a partition's first position.
  std::uint64_t skipped() const { return skipped_; }
  void prune(std::uint64_t committed_k, std::uint64_t after_windows);
  Checkpoint positions(std::uint64_t k, std::int64_t t_end) const;
  Baseline baseline(std::int64_t created_before) const;

  std::size_t size() const { return partitions_.size(); }
  std::uint64_t weight() const { return weight_; }

 private:
  void set_position(Partition& partition, const ChangedRow& row, const PageContext& page);
  bool position_from_checkpoint(Partition& partition, const ChangedRow& row);
  void begin_incarnation(Partition& partition, const ChangedRow& row, const PageContext& page);
  void merge_removed(const ChangedRow& row, std::int64_t safe_time, std::int64_t t_prev);
  void check_trimmed(const ChangedRow& row);
  bool follows_buffered(const LostRange& range) const;
  void mark_unread_lost(Partition& partition);
  void count_skipped(const Partition& partition);
  void skip_trimmed(Partition& partition);
  void out_of_range(Partition& partition, const FetchedEntry& entry);
  bool take_records(Partition& partition, RecordList records, TimeRange wanted);
  void record_loss(const Partition& partition, std::uint64_t from, std::uint64_t to);
  void add_lost(LostRange range);
  void add_unverified(RemovedRange removed);

  TrimErased trim_erased_;
  std::unordered_map<std::string, Partition> partitions_;
  std::unordered_map<std::string, CheckpointPosition>
      restored_;  // consumed when discovery reports the partition
  std::uint64_t restored_bytes_ = 0;
  std::unordered_set<Partition*> open_;      // not yet known to be caught up with the last pass
  std::unordered_set<Partition*> buffered_;  // with records in their buffer
  std::vector<LostRange> lost_;
  std::vector<RemovedRange> unverified_lost_;
  // End offsets, by id, of the partitions replaced during this pass. Their tombstones arrive at its end.
  std::unordered_map<std::string, std::uint64_t> replaced_;
  std::uint64_t skipped_ = 0;
  std::uint64_t weight_ = 0;
};

}  // namespace queen::sink::detail
