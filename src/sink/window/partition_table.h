// The partitions of one queue that discovery named: where each is read from, what of it is buffered, and up
// to which stamp it is known (s3-sink.md 8.4, 8.5, 12). Part of the window engine; no I/O, no clock.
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

// Minus infinity on the axis of stamps.
inline constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::min();
inline constexpr std::int64_t kForever = std::numeric_limits<std::int64_t>::max();

struct Partition {
  std::string name;
  std::optional<Uuid> id;
  std::uint64_t next = 0;  // read position
  std::int64_t last_offset = -1;
  std::uint64_t log_start = 0;
  std::int64_t created_at = 0, last_write_at = 0;
  std::int64_t read_up_to = kNever;    // no record from `next` on is stamped below
  std::int64_t caught_up_at = kNever;  // safeTime that goes with the observation that nothing was left
  std::uint64_t first_seen_attempt = 0;
  std::uint64_t last_seen_k = 0;
  std::uint32_t generation = 0;  // raised when the partition was deleted and made again
  bool position_pending = false;
  bool replaying = false;          // `next` may be below committed or skipped records
  bool from_checkpoint = false;    // its first position was
  bool in_flight = false;          // a fetch or a seek
  bool parked = false;             // its last answer brought nothing: not asked again before an idle wait
  std::int64_t own_from = kNever;  // buffered records stamped below are of an earlier incarnation
  RecordList buffer;               // in stamp order

  bool caught_up() const { return !position_pending && static_cast<std::int64_t>(next) > last_offset; }
};

// What holds while one page of discovery is merged.
struct PageContext {
  std::int64_t safe_time = 0;
  std::uint64_t attempt = 0;
  std::uint64_t k = 0;                 // the window being filled
  bool from_log_start = false;         // where a partition without a checkpoint position is read from
  std::optional<std::int64_t> t_prev;  // as known before the page
  bool inherited = false;              // an earlier run may have committed records of its partitions
};

// The last complete pass, as frontiers need it.
struct CompletePass {
  std::uint64_t attempt = 0;  // 0 = none yet
  std::int64_t safe_time = kNever;
};

// From one stamp to below another.
struct Stamps {
  std::int64_t from = kNever, end = kForever;
};

class PartitionTable {
 public:
  void restore_positions(const Checkpoint& checkpoint);
  void merge(const ChangedRow& row, const PageContext& page);
  // At the end of a pass. Records stamped below `t_prev` are committed or skipped.
  void merge_tombstones(const ChangedPage& page, std::int64_t t_prev);
  // One entry of a fetch answer. Records below `wanted` are committed already and dropped, those above it
  // stay unread. `issued_at` is the safeTime that was known when the call went out.
  void absorb(Partition& partition, std::uint32_t generation, FetchedEntry entry, Stamps wanted,
              std::int64_t issued_at);
  // The call of this partition failed: it may be asked again.
  void release(Partition& partition);
  // The answer of a seek; nothing when it failed.
  void place(Partition& partition, std::uint32_t generation, std::optional<std::uint64_t> offset,
             std::int64_t issued_at);
  void unpark_all();
  // The queue was deleted: every unread record is lost, and reads in flight are ignored.
  void drop_unread(std::int64_t safe_time);

  std::int64_t frontier(const Partition& partition, const CompletePass& pass) const;
  // The smallest frontier; nothing when no partition is tracked. Partitions known up to the pass are left out
  // of the scan, so that cold ones cost nothing here.
  std::optional<std::int64_t> queue_frontier(const CompletePass& pass);
  // The smallest frontier of the partitions whose unread records are on their way or can be asked for;
  // nothing when nothing is. Partitions whose last answer brought nothing do not count.
  std::optional<std::int64_t> reading_from(const CompletePass& pass) const;
  // Partitions that want a seek, and those with unread records that may be asked, by frontier and then name.
  std::vector<Partition*> wanting_seek() const;
  std::vector<std::pair<std::int64_t, Partition*>> wanting_fetch(const CompletePass& pass) const;

  std::optional<std::int64_t> smallest_stamp() const;  // of what is buffered
  std::optional<std::int64_t> median_stamp() const;    // by weight
  // (stamp, weight) of each buffered append stamped below `cap`, by stamp.
  std::vector<std::pair<std::int64_t, std::uint64_t>> weights_below(std::int64_t cap) const;
  // Takes every buffered record stamped below `end`, and the lost ranges except those that follow a record
  // which stays buffered or whose partition was created after the window.
  WindowPlan cut(const WindowBounds& bounds);
  // Buffered records stamped from `from` on become unread again, except where the log is known not to hold
  // them any more.
  void give_back(std::int64_t from);
  // Puts lost ranges back that belong to a window still to come.
  void keep_lost(std::vector<LostRange> lost);
  // Lost ranges that may overlap committed windows. cut() includes those that were not taken.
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
  void lose_unread(Partition& partition);
  void count_skipped(const Partition& partition);
  void skip_trimmed(Partition& partition);
  void out_of_range(Partition& partition, const FetchedEntry& entry);
  bool take_records(Partition& partition, RecordList records, Stamps wanted);
  void lose(const Partition& partition, std::uint64_t from, std::uint64_t to);

  std::unordered_map<std::string, Partition> partitions_;
  std::unordered_map<std::string, CheckpointPosition>
      restored_;                             // each consumed when discovery names its partition
  std::unordered_set<Partition*> open_;      // not known up to the last complete pass, or not looked at since
  std::unordered_set<Partition*> buffered_;  // with records in their buffer
  std::vector<LostRange> lost_;
  std::vector<RemovedRange> unverified_lost_;
  // By id, the end offsets of partitions that this pass found replaced; their tombstones come at its end.
  std::unordered_map<std::string, std::uint64_t> replaced_;
  std::uint64_t skipped_ = 0;
  std::uint64_t weight_ = 0;
};

}  // namespace queen::sink::detail
