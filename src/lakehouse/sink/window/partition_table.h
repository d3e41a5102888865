// Tracks each discovered partition of a queue: its read position, its buffered records and its frontier, the
// timestamp before which all its records have been read. In a large queue, an idle partition has no row,
// but only an entry in the PositionLog. Does no I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <vector>

#include "sink/format/checkpoint.h"
#include "sink/format/manifest.h"
#include "sink/format/window_plan.h"
#include "sink/io/broker_port.h"
#include "sink/window/partition.h"
#include "sink/window/position_log.h"

namespace queen::sink::detail {

// Engine state needed to merge one discovery page.
struct PageContext {
  std::int64_t safe_time = 0;
  std::uint64_t attempt = 0;
  bool from_log_start = false;              // applies to partitions without a checkpoint position
  std::optional<std::int64_t> t_prev;       // start of the open window, before this page
  bool inherited = false;                   // an earlier run may have committed records of its partitions
  std::int64_t unreported_from = kForever;  // see Committed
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
  PartitionTable(const PartitionTable&) = delete;
  PartitionTable& operator=(const PartitionTable&) = delete;
  void restore_positions(const Checkpoint& checkpoint);
  std::uint64_t restored_bytes() const {
    return restored_bytes_ + log_.count(Use::restored) * PositionLog::kEntryBytes;
  }
  // Called after a pass over all partitions.
  void forget_undiscovered() { log_.erase_restored(); }
  // See WindowEngine::limit_named_partitions().
  void limit_rows(std::size_t count) { rows_max_ = count; }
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

  // Returns the smallest frontier, or nullopt if there are no partitions. Removes caught-up partitions from
  // future scans, so that idle partitions cost nothing.
  std::optional<std::int64_t> queue_frontier(const CompletePass& pass);
  // Returns the smallest frontier among the partitions that have unread records and are not parked.
  std::optional<std::int64_t> reading_from() const;
  // Return the first `count` partitions ready for a seek (by name) or a fetch (by frontier, then name).
  std::vector<TimedPartition> seek_candidates(std::size_t count) const;
  std::vector<TimedPartition> fetch_candidates(std::size_t count) const;

  std::optional<std::int64_t> min_timestamp() const;     // over buffered records
  std::optional<std::int64_t> median_timestamp() const;  // by weight
  // Returns whether the buffered records older than `cap` weigh at least `target`, which must not change.
  bool fills(std::uint64_t target, std::int64_t cap) const;
  // Returns the earliest end of a window that weighs `target`, or kForever if that takes every record.
  std::int64_t size_end(std::uint64_t target) const { return cut_at_weight(buffered_, target).next; }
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
  const OffsetRanges& verified_lost() const { return lost_; }
  // Records in the log that were below a partition's first position.
  std::uint64_t skipped() const { return skipped_; }
  // Drops rows whose records are all before `t_end` and committed: those of removed partitions, and above the
  // limit all of them.
  void prune(std::int64_t t_end);
  Checkpoint positions(std::uint64_t k, std::int64_t t_end);
  // The same without the rows; nullopt if every partition has one.
  std::optional<Checkpoint> idle_positions(std::uint64_t k, std::int64_t t_end);
  void on_positions_stored() { log_.on_stored(); }
  Baseline baseline(std::int64_t created_before) const;

  std::size_t size() const { return partitions_.size() + log_.count(Use::idle); }
  std::uint64_t weight() const { return weight_; }

 private:
  using Use = PositionLog::Use;

  // Must follow every change of a partition's position or buffer.
  void reorder(Partition& partition);
  bool add_row(Partition& partition, const ChangedRow& row, const PageContext& page);
  void set_position(Partition& partition, const ChangedRow& row, const PageContext& page);
  std::optional<std::uint64_t> take_restored(const ChangedRow& row);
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
  PositionLog log_;
  std::size_t rows_max_ = SIZE_MAX;
  struct {
    PartitionOrder seeking, reading, parked;   // with unread records, by frontier
    std::unordered_set<Partition*> caught_up;  // but perhaps not with the last pass
  } open_;
  PartitionOrder buffered_;                     // by their first buffered record
  mutable std::int64_t unfilled_cap_ = kNever;  // fills() is known to be false up to here
  std::vector<LostRange> lost_;
  std::vector<RemovedRange> unverified_lost_;
  // End offsets, by id, of the partitions replaced during this pass. Their tombstones arrive at its end.
  std::unordered_map<std::string, std::uint64_t> replaced_;
  std::uint64_t skipped_ = 0;
  std::uint64_t weight_ = 0;
};

}  // namespace queen::sink::detail
