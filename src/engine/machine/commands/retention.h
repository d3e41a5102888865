// Advancing partition starts: removing old messages, and evicting append rows from memory.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// The sink has committed every message of the queue with a timestamp below `end_us`.
struct SinkProgress {
  std::string sink;
  std::int64_t end_us = 0;
};
BOOST_DESCRIBE_STRUCT(SinkProgress, (), (sink, end_us))

// The retention scanner's proposal to advance the start of one partition. Its timestamps and sizes describe
// immutable appends; the planner rechecks everything else.
struct RetentionMove {
  Pid pid;
  // The partition's log_start when the retention scanner read it. If it has changed since, the proposed
  // log_start is ignored.
  std::int64_t log_start_from = 0;
  // The proposed first offsets of the retained messages, of the remembered transaction ids, and of the ids
  // kept in memory. They are on append boundaries, except that `retentionMessages` may put log_start inside
  // an append.
  std::int64_t log_start = 0, txns_start = 0, rows_start = 0;
  // The timestamps of the last messages below the proposed log_start, txns_start and rows_start. 0 means that
  // no change of that offset is proposed.
  std::int64_t log_timestamp = 0, txns_timestamp = 0, rows_timestamp = 0;
  // The uncompressed size of the appends that end in [log_start_from, log_start), which the partition will no
  // longer retain.
  std::uint64_t retained_bytes = 0;
  std::optional<std::int64_t> oldest_live_at;  // timestamp of the message at the proposed log_start
  bool remove = false;                         // delete the idle partition instead of moving its start
  // How far a sink has committed the queue. Ignored unless the queue's retentionSinkHold names that sink.
  std::optional<SinkProgress> sink_progress = {};
};
BOOST_DESCRIBE_STRUCT(RetentionMove, (),
                      (pid, log_start_from, log_start, txns_start, rows_start, log_timestamp, txns_timestamp,
                       rows_timestamp, retained_bytes, oldest_live_at, remove, sink_progress))

struct RetentionCommand {
  static constexpr std::size_t kCommandId = 7;
  using Outcome = struct RetentionOutcome;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  static constexpr std::size_t kMovesMax = 1'024;
  static constexpr std::uint64_t kMoveBytes = 64;  // estimated log bytes of one RetentionMove
  std::vector<RetentionMove> moves;
  std::int64_t txn_window_min_us = 0;
  std::int64_t cleanup_us = 0;  // idle time before an empty partition is deleted; 0 = never
  // Whether to evict transaction ids from memory once they are too old to be used for deduplication.
  bool rows_window = true;
  // The most dead letters of removed messages to delete in each partition. With 0, retention keeps dead
  // letters.
  std::uint32_t dead_letters_max = 0;

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const { return kCommandBytes + moves.size() * kMoveBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(RetentionCommand, (),
                      (moves, txn_window_min_us, cleanup_us, rows_window, dead_letters_max))

struct RetentionOutcome {
  static constexpr std::size_t kOutcomeId = 6;
  std::uint32_t moved = 0, dropped = 0, removed = 0;
};
BOOST_DESCRIBE_STRUCT(RetentionOutcome, (), (moved, dropped, removed))

// One step of evicting from memory the append rows, which hold transaction ids, created before `before_us`,
// in every partition.
struct EvictRowsCommand {
  static constexpr std::size_t kCommandId = 30;
  using Outcome = struct EvictRowsOutcome;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  static constexpr std::uint32_t kRowsMax = 16'384;
  std::int64_t before_us = 0;
  std::uint32_t rows_max = 0;  // the most rows to evict, and the most partitions to examine; 1..kRowsMax
  std::uint64_t from_pid = 0;  // the partition id at which this step begins; from the previous step's outcome

  void check(CommandRules& rules) const { rules.within("rows_max", rows_max, 1, kRowsMax); }
  std::uint64_t estimated_bytes() const { return kCommandBytes + rows_max * kDeletionBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(EvictRowsCommand, (), (before_us, rows_max, from_pid))

struct EvictRowsOutcome {
  static constexpr std::size_t kOutcomeId = 27;
  // True if the metadata of some old appends had to stay in memory, because a queue needs it to enforce
  // delayedProcessing, windowBuffer or maxSize.
  bool held = false;
  std::optional<std::uint64_t> resume_from;  // the partition id for the next step; nullopt when done
};
BOOST_DESCRIBE_STRUCT(EvictRowsOutcome, (), (held, resume_from))

// One step of deleting the remnants of a queue (machine/plan/remnants.cc) that have reached the lake, or have
// waited too long. The queue need not exist. Requires upgrade_complete().
struct RemnantReleaseCommand {
  static constexpr std::size_t kCommandId = 45;
  using Outcome = struct RemnantReleaseOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::end;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  std::string queue;
  bool force = false;  // also delete the others, which the sink then records as lost
  // The queue's table drops its records before this time, so deleted partitions need not keep them.
  std::int64_t dropped_before = 0;
  std::uint64_t from_pid = 0;  // the partition id at which this step begins; from the previous step's outcome

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const {
    return kCommandBytes + kDefaultBounds.deletion_rows * kDeletionBytes;
  }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(RemnantReleaseCommand, (), (queue, force, dropped_before, from_pid))

struct RemnantReleaseOutcome {
  static constexpr std::size_t kOutcomeId = 38;
  std::uint64_t given_up = 0;                // at most this many of the deleted messages are not in the lake
  std::optional<std::uint64_t> resume_from;  // the partition id for the next step; nullopt when done

  void add(const RemnantReleaseOutcome& earlier) { given_up += earlier.given_up; }
};
BOOST_DESCRIBE_STRUCT(RemnantReleaseOutcome, (), (given_up, resume_from))

inline bool RemnantReleaseCommand::advance(const Outcome& last) {
  from_pid = last.resume_from.value_or(0);
  return last.resume_from.has_value();
}

using RetentionFamily = Family<RetentionCommand, EvictRowsCommand, RemnantReleaseCommand>;

namespace detail {
RetentionOutcome plan(Cycle&, const Command&, const RetentionCommand&);
EvictRowsOutcome plan(Cycle&, const Command&, const EvictRowsCommand&);
RemnantReleaseOutcome plan(Cycle&, const Command&, const RemnantReleaseCommand&);
}  // namespace detail

}  // namespace queen::machine
