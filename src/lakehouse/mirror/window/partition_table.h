// Accounts for every offset of a queue: it is read, or reported as lost, or was before the sink's start.
//
// A read in file order returns the records that are there, and says nothing about those that are not. So
// discovery is the authority on what exists, and this table compares the two. It keeps each partition's
// *position*, the next offset that the sink expects, and notices a *gap* in two ways:
//
//   an append begins above the position                       position 4, read 7..9      gap 4..6
//   the frontier passes a partition's last write, and the     position 4, last offset 5  gap 4..5
//   position is not yet past its last offset
//
// A gap is never skipped. It is fetched by offset, and until then no window closes beyond it. Its offsets are
// lost if retention or a deletion has removed them, or if the log lacks them. If the fetch does find a record
// that the read should have returned, the two ways of reading disagree, and the sink stops with an error.
//
// A new owner of a queue reads from the time at which the lake ends, and discovery tells it each partition's
// position at that time. A checkpoint is needed only for the offsets that have left the log by then: it says
// which of them an earlier owner is known to have passed. The caller looks for the others in the lake.
//
// In a large queue, a partition that has nothing to read or commit has no row, but only an entry in the
// PositionLog. Does no I/O.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <queue>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/result.h"
#include "mirror/window/position_log.h"
#include "mirror/window/window_buffer.h"
#include "sink_format/checkpoint.h"
#include "sink_format/documents.h"
#include "sink_runtime/io/broker_port.h"

namespace queen::sink::detail {

// What merge() needs to know about the page of discovery that a row is on.
struct PageContext {
  std::int64_t safe_time = 0;
  std::int64_t t_prev = kNever;  // all older records are committed to the lake, or skipped
  // Set while the positions are being established: the time from which the sink will read.
  std::optional<std::int64_t> located_at = {};
  // After a restore from a backup, the lake may lack records from this time on that the sink has not yet
  // reported as lost.
  std::int64_t unreported_from = kForever;
};

// Returns the memory that a PartitionTable uses for one position that it has restored from a checkpoint.
inline std::uint64_t restored_bytes_of(const CheckpointPosition& position) {
  return 2 * (sizeof position + position.partition.size());
}

// Not thread-safe.
class PartitionTable {
 public:
  explicit PartitionTable(TrimErased trim_erased = {}) : trim_erased_(std::move(trim_erased)) {}
  PartitionTable(const PartitionTable&) = delete;
  PartitionTable& operator=(const PartitionTable&) = delete;

  // --- Discovery ---
  void merge(ChangedRow row, const PageContext& page);
  // Processes the deleted partitions that come with the last page of a pass. Records older than `t_prev` are
  // committed to the lake, or skipped.
  void merge_tombstones(std::span<const Tombstone> tombstones, std::int64_t t_prev);
  // Counts every unread offset as lost, because the queue has been deleted.
  void lose_unread();

  // --- Reads ---
  // Moves the positions past `appends`, and adds their partitions' names to their weights. Fails, and they
  // must not be used, if one of them is of an unknown partition, or below its position.
  Status advance(std::span<Append> appends);
  // Turns the unread offsets of the partitions that were last written before `frontier` into gaps. Returns
  // whether any partition has unread offsets left.
  bool pass_frontier(std::int64_t frontier);
  bool has_unread() const { return !awaited_.empty(); }  // as of the last pass_frontier()
  bool has_gaps() const { return !gaps_.empty(); }
  // Returns the fetches for the first gaps, at most `count`. The table must not change before close_gaps().
  std::vector<FetchRequest> gap_requests(std::size_t count, std::uint64_t bytes_max) const;
  struct GapsClosed {
    bool progress = false;
    Status consistent = {};  // fails if a gap has a record that the read has missed
  };
  // Applies the responses to gap_requests(). No record older than `t_prev` can still reach the lake.
  GapsClosed close_gaps(std::span<const FetchedEntry> entries, std::int64_t t_prev);

  // --- Losses ---
  // Removes and returns the lost ranges that a window ending at `t_end` reports. `rest` has the records that
  // are not in that window. A range waits for a later window if it follows one of those, or if its partition
  // was created after `t_end`, so that the committed windows always cover a prefix of each partition.
  std::vector<LostRange> take_lost(std::int64_t t_end, const WindowBuffer& rest);
  // Adds offset ranges that left the log before they reached the lake, for a later window to report.
  void keep_lost(std::vector<LostRange> lost);
  // Adds offset ranges that are gone from the log, but that an earlier owner may have copied. The next window
  // reports them as lost, unless the caller first takes them with take_unverified_lost() to look for them in
  // the lake.
  void keep_unverified_lost(const OffsetRanges& lost);
  std::vector<RemovedRange> take_unverified_lost() { return std::exchange(unverified_lost_, {}); }
  bool has_unverified_lost() const { return !unverified_lost_.empty(); }
  bool has_lost(std::int64_t created_before = kForever) const;
  const OffsetRanges& verified_lost() const { return lost_; }
  // Returns how many records the sink has left out on purpose: they were still in the log, but older than the
  // time from which it reads.
  std::uint64_t skipped() const { return skipped_; }

  // --- Checkpoints ---
  void restore_positions(const Checkpoint& checkpoint);
  std::uint64_t restored_bytes() const {
    return restored_bytes_ + log_.count(Use::restored) * PositionLog::kEntryBytes;
  }
  // Drops the restored positions of the partitions that no longer exist. Call it after the first pass.
  void forget_undiscovered() { log_.erase_restored(); }
  // Returns the checkpoint after window `k`, which has ended at `t_end` and left the records in `rest`. It
  // has each partition's first offset that is in no window. Requires !has_gaps().
  Checkpoint positions(std::uint64_t k, std::int64_t t_end, const WindowBuffer& rest);
  // Returns a checkpoint of just the partitions that have no row, or nullopt if there are none.
  std::optional<Checkpoint> idle_positions(std::uint64_t k, std::int64_t t_end);
  void on_positions_stored() { log_.on_stored(); }
  Baseline baseline(std::int64_t created_before, const WindowBuffer& buffer) const;

  // --- Rows ---
  // Once more than `count` partitions have a row, idle ones keep only their position.
  void limit_rows(std::size_t count) { rows_max_ = count; }
  // Frees the rows of the partitions whose records are all in the lake, which ends at `t_end`: always for
  // deleted partitions, and for the others if there are more rows than limit_rows() allows. Visits every row.
  void prune(std::int64_t t_end);
  // Requires that the partition has a row, as it does while it has buffered records.
  std::string_view name_of(Pid pid) const { return rows_[row_of_.at(pid)].name; }
  std::size_t rows() const { return rows_.size(); }
  std::size_t size() const { return rows_.size() + log_.count(Use::idle); }

 private:
  using Use = PositionLog::Use;

  // A partition that is recreated has a new pid, and so a row of its own.
  struct Partition {
    Pid pid;
    Uuid id;
    std::string name;
    std::uint64_t position = 0;
    std::uint64_t log_start = 0, end = 0;  // its first retained offset, and the offset after its last one
    std::int64_t created_at = 0, last_write_at = 0;
    // The position may be too low: the offsets from it on may be older than the time from which the sink
    // reads.
    bool position_is_early = false;
    bool from_checkpoint = false;  // its first position came from a checkpoint
    bool awaited = false;          // it is in `awaited_`
    bool deleted = false;

    bool has_unread() const { return position < end; }
  };
  // Offsets that discovery has promised, and that the reads have passed without returning them.
  struct Gap {
    Pid pid;
    Uuid id;
    LostRange range;
    bool may_be_early = false, from_checkpoint = false;  // as in its Partition
  };
  using Awaited = std::pair<std::int64_t, Pid>;

  Partition* find(Pid pid);
  void add_row(ChangedRow row, const PageContext& page);
  void update(Partition& partition, const ChangedRow& row, const PageContext& page);
  void locate(Partition& partition, const ChangedRow& row, const PageContext& page);
  void await(Partition& partition);
  std::optional<std::uint64_t> take_restored(const ChangedRow& row);
  void merge_deleted(const ChangedRow& row, Partition* partition, std::int64_t t_prev);

  // Returns the offsets of `partition` from its position to `end`, and moves the position there.
  static Gap skip_to(Partition& partition, std::uint64_t end);
  void lose_to(Partition& partition, std::uint64_t end);
  void lose_to(Gap& gap, std::uint64_t end);
  Status close_gap(Gap& gap, const FetchedEntry& entry, std::int64_t t_prev);
  void add_lost(LostRange range);
  void add_unverified(RemovedRange removed);

  TrimErased trim_erased_;
  std::vector<Partition> rows_;
  ByPid<std::uint32_t> row_of_;  // the index in `rows_`
  std::size_t rows_max_ = SIZE_MAX;
  // The partitions with unread offsets, each with a time at or before its last write, earliest first. One
  // that has been read to its end is removed only when it comes first.
  std::priority_queue<Awaited, std::vector<Awaited>, std::greater<>> awaited_;
  std::deque<Gap> gaps_;
  std::int64_t located_at_ = kNever;  // the time from which this table's owner reads

  // The positions that a checkpoint has by name; each is removed once its partition is listed.
  std::unordered_map<std::string, CheckpointPosition> restored_;
  std::uint64_t restored_bytes_ = 0;
  PositionLog log_;

  std::vector<LostRange> lost_;
  std::vector<RemovedRange> unverified_lost_;
  std::uint64_t skipped_ = 0;
};

}  // namespace queen::sink::detail
