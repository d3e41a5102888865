// The steps of a pass of the log cleaner (docs/internals/compaction.md).
#pragma once

#include "machine/commands/command.h"
#include "machine/model/compaction.h"

namespace queen::machine {

// The records that a compaction pass has moved from the log into the partition's base (its compacted
// records), and the policy under which it did so.
struct CleanedRange {
  std::int64_t end = 0;  // the first offset that stays in the log, which becomes the partition's log_start
  // Compaction has removed every record that a later record below this offset supersedes by having the same
  // key. It is at least `end`.
  std::int64_t mapped_end = 0;
  std::int64_t moved_at = 0;        // the timestamp of the record before `end`; 0 if log_start stays
  std::int64_t oldest_live_at = 0;  // the timestamp of the record at `end`
  std::uint64_t bytes = 0;          // uncompressed size of the appends whose last record was moved
  std::int64_t start = 0;           // retention and erasure have removed the records below this offset
  CleaningPolicy policy = {};
  std::int64_t cut_bytes = 0;  // size of the append that the new log_start falls inside, if any
};
BOOST_DESCRIBE_STRUCT(CleanedRange, (),
                      (end, mapped_end, moved_at, oldest_live_at, bytes, start, policy, cut_bytes))

// One step of a compaction pass over a partition. It does nothing unless the partition's log_start and its
// row of compacted records still equal `log_start` and `base`. So a pass ends when anything else removes
// records, and a step that is repeated has no effect.
struct CleanCommand {
  static constexpr std::size_t kCommandId = 43;
  using Outcome = struct CleanOutcome;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  // `write` stores a block of the records that survive compaction. `finish` makes those blocks the
  // partition's compacted records. `begin` and `discard` drop the blocks of an unfinished compaction pass.
  enum class Step : std::uint8_t { begin, write, finish, discard };

  Pid pid;
  Step step = Step::begin;
  std::int64_t log_start = 0;
  std::optional<store::BaseRow> base = {};
  // For the steps `write` and `finish`: `block` is the next block of compacted records, encoded as the
  // payload of a log record, and may be empty. `pass` describes all blocks of this compaction pass, including
  // that one.
  SharedBytes block = {};
  bool compressed = false;
  store::BlockChain pass = {};
  CleanedRange range = {};  // what the compaction pass has moved out of the log; only for Step::finish

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const { return 2 * kCommandBytes + block.size(); }
  bool grows() const { return false; }  // compaction may be the only way to free a full disk
};
BOOST_DESCRIBE_ENUM(CleanCommand::Step, begin, write, finish, discard)
BOOST_DESCRIBE_STRUCT(CleanCommand, (), (pid, step, log_start, base, block, compressed, pass, range))

struct CleanOutcome {
  static constexpr std::size_t kOutcomeId = 37;
  bool done = false;
  // The row that describes the partition's compacted records after the step; set only if `done`.
  std::optional<store::BaseRow> base = {};
};
BOOST_DESCRIBE_STRUCT(CleanOutcome, (), (done, base))

using CleaningFamily = Family<CleanCommand>;

namespace detail {
CleanOutcome plan(Cycle&, const Command&, const CleanCommand&);
}  // namespace detail

}  // namespace queen::machine
