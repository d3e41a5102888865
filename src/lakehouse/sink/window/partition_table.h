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

// What merge() needs to know about one page of the broker's list of the queue's changed partitions.
struct PageContext {
  std::int64_t safe_time = 0;
  std::uint64_t attempt = 0;
  bool from_log_start = false;  // read partitions without a saved offset from their first retained one
  // The time before which all records were committed to the lake, or skipped, when this page arrived.
  std::optional<std::int64_t> t_prev;
  bool inherited = false;  // the sink may have copied records of these partitions before it last started
  // After a restore from a backup, the lake may lack records from this time on that the sink has not yet
  // reported as lost.
  std::int64_t unreported_from = kForever;
};

// Identifies the last time that the sink read all pages of the broker's list of changed partitions.
struct CompletePass {
  std::uint64_t attempt = 0;  // the listing's sequence number, counting unfinished ones; 0 = none yet
  std::int64_t safe_time = kNever;
};

// The half-open interval [from, end).
struct TimeRange {
  std::int64_t from = kNever, end = kForever;
};

// Returns the memory that a PartitionTable uses for one partition's read offset restored from a checkpoint.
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
  // Drops the read offsets, loaded from the sink's checkpoint, of the partitions that no longer exist. Call
  // it after the broker has listed all partitions of the queue.
  void forget_undiscovered() { log_.erase_restored(); }
  // Once more than `count` partitions have their full state in memory, idle ones keep only their read offset.
  void limit_rows(std::size_t count) { rows_max_ = count; }
  void merge(const ChangedRow& row, const PageContext& page);
  // Processes the deleted partitions that the broker reports on the last page of its list of changed
  // partitions. Records older than the time `t_prev` are already committed to the lake, or skipped.
  void merge_tombstones(const ChangedPage& page, std::int64_t t_prev);
  // Buffers the fetched records whose timestamps are within `wanted`. Older records are already in the lake
  // and are dropped; newer ones stay unread. `issued_at` is the broker's latest reported time when the fetch
  // was issued.
  void apply_fetch(Partition& partition, std::uint32_t generation, FetchedEntry entry, TimeRange wanted,
                   std::int64_t issued_at);
  // Called when a request to the broker for this partition has failed, so that it can be fetched again.
  void release(Partition& partition);
  // Sets the offset at which the sink reads the partition to `offset`, which the broker has looked up by
  // timestamp; nullopt means that the lookup failed. `issued_at` is as for apply_fetch().
  void apply_seek(Partition& partition, std::uint32_t generation, std::optional<std::uint64_t> offset,
                  std::int64_t issued_at);
  void unpark_all();
  // Called when the queue was deleted. Marks the records that the sink has not yet fetched as lost, even if a
  // fetch of them is in flight.
  void drop_unread(std::int64_t safe_time);

  // Returns the timestamp before which the records of all partitions have been read, or nullopt if there are
  // no partitions. Removes fully read partitions from future scans, so that idle partitions cost nothing.
  std::optional<std::int64_t> queue_frontier(const CompletePass& pass);
  // Returns the timestamp before which all records have been read, counting only the partitions that have
  // unread records and are not waiting to retry a fetch.
  std::optional<std::int64_t> reading_from() const;
  // seek_candidates() returns the first `count` partitions, by name, whose start offset must be searched for
  // by timestamp. fetch_candidates() returns the first `count` that can be fetched, those furthest behind
  // first.
  std::vector<TimedPartition> seek_candidates(std::size_t count) const;
  std::vector<TimedPartition> fetch_candidates(std::size_t count) const;

  std::optional<std::int64_t> min_timestamp() const;     // the oldest timestamp among the buffered records
  std::optional<std::int64_t> median_timestamp() const;  // the timestamp that halves the buffered bytes
  // Returns whether the buffered records older than `cap` have a total size of at least `target`. `target`
  // must be the same in every call, because a negative result is cached.
  bool fills(std::uint64_t target, std::int64_t cap) const;
  // Returns the earliest time such that the buffered records older than it total at least `target` bytes, or
  // kForever if that takes every buffered record.
  std::int64_t size_end(std::uint64_t target) const { return cut_at_weight(buffered_, target).next; }
  // Removes and returns what the sink commits next as one unit (a window): the buffered records older than
  // bounds.t_end, and the offset ranges to report as lost. A range waits for a later commit if it follows a
  // record that stays buffered, or if its partition was created after this window.
  WindowPlan take_window(const WindowBounds& bounds);
  // Drops the buffered records with a timestamp of `from` or later, to be fetched again. Records that are
  // known to be gone from the broker's log stay buffered, because they could not be fetched again.
  void evict_from(std::int64_t from);
  // Adds offset ranges that left the log before they reached the lake, for a later commit to report as lost.
  void keep_lost(std::vector<LostRange> lost);
  // Adds offset ranges that are gone from the broker's log, but that the sink may have copied earlier. The
  // next commit reports them as lost, unless the caller first takes them with take_unverified_lost() to check
  // them against the lake.
  void keep_unverified_lost(const OffsetRanges& lost);
  std::vector<RemovedRange> take_unverified_lost() { return std::exchange(unverified_lost_, {}); }
  bool has_unverified_lost() const { return !unverified_lost_.empty(); }
  // Whether a buffered record is known to be no longer in the log.
  bool buffers_removed_records() const;
  bool has_lost(std::int64_t created_before = kForever) const;
  const OffsetRanges& verified_lost() const { return lost_; }
  // Returns how many records the sink has left out on purpose: they were still in the log, but below the
  // offset at which it began to read their partition.
  std::uint64_t skipped() const { return skipped_; }
  // Frees the memory of partitions whose records are all in the lake and older than `t_end`. Deleted
  // partitions are always dropped. The others are reduced to their read offset, but only if more partitions
  // are in memory than limit_rows() allows.
  void prune(std::int64_t t_end);
  Checkpoint positions(std::uint64_t k, std::int64_t t_end);
  // Returns a checkpoint, for commit number `k` ending at time `t_end`, of just the idle partitions, for
  // which only the read offset is kept in memory. Returns nullopt if there are none.
  std::optional<Checkpoint> idle_positions(std::uint64_t k, std::int64_t t_end);
  void on_positions_stored() { log_.on_stored(); }
  Baseline baseline(std::int64_t created_before) const;

  std::size_t size() const { return partitions_.size() + log_.count(Use::idle); }
  std::uint64_t weight() const { return weight_; }

 private:
  using Use = PositionLog::Use;

  // Moves the partition to its place in the sorted sets of partitions. Must follow every change of its read
  // offset or buffer.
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
      // Read offsets from a checkpoint, by partition name; each is removed once its partition is listed.
      restored_;
  std::uint64_t restored_bytes_ = 0;
  PositionLog log_;
  std::size_t rows_max_ = SIZE_MAX;
  struct {
    // The partitions with unread records, by the time up to which they have been read: those that need a
    // search for their start offset, those that can be fetched, and those that wait to retry a fetch.
    PartitionOrder seeking, reading, parked;
    // Partitions with no unread records, which queue_frontier() must still examine. It drops each one once a
    // complete list of changed partitions from the broker shows that nothing was added to it.
    std::unordered_set<Partition*> caught_up;
  } open_;
  PartitionOrder buffered_;  // the partitions with buffered records, by their oldest buffered timestamp
  // Caches a negative result of fills(): the buffered records older than this time are below the target size.
  mutable std::int64_t unfilled_cap_ = kNever;
  std::vector<LostRange> lost_;
  std::vector<RemovedRange> unverified_lost_;
  // The end offsets, by partition id, of deleted partitions whose name has been reused. They are kept while
  // the broker's list of changed partitions is read, because only its last page reports the deletions.
  std::unordered_map<std::string, std::uint64_t> replaced_;
  std::uint64_t skipped_ = 0;
  std::uint64_t weight_ = 0;
};

}  // namespace queen::sink::detail
