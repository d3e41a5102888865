// The steps of a pass of the log cleaner (docs/internals/compaction.md).
#pragma once

#include "machine/commands/command.h"
#include "machine/model/compaction.h"

namespace queen::machine {

// The records that a compaction pass has moved from the log into the partition's base (its compacted
// records), and the policy under which it did so.
struct CleanedRange {
  // The first offset that compaction leaves in the log. It becomes the partition's log_start.
  std::int64_t end = 0;
  // Compaction has looked for newer values of keys up to this offset, exclusive: it has removed every record
  // whose key recurs in a later record below it. It is at least `end`.
  std::int64_t mapped_end = 0;
  // The timestamp of the last record that compaction has moved out of the log; 0 if it has moved none.
  std::int64_t moved_at = 0;
  std::int64_t oldest_live_at = 0;  // the timestamp of the record at `end`
  // Uncompressed size of the appended batches whose last record compaction has moved out of the log.
  std::uint64_t bytes = 0;
  std::int64_t start = 0;  // retention and erasure have removed the records below this offset
  CleaningPolicy policy = {};
  std::int64_t cut_bytes = 0;  // size of the append that the new log_start falls inside, if any
};
BOOST_DESCRIBE_STRUCT(CleanedRange, (),
                      (end, mapped_end, moved_at, oldest_live_at, bytes, start, policy, cut_bytes))

// One step of the compaction of a partition. `log_start` and `base` are the partition's first offset in the
// log and the description of its compacted records, as the sender saw them. The step does nothing if either
// has changed. So a compaction ends if anything else removes records, and a repeated step has no effect.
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
  // For the steps `write` and `finish`: `block` holds the next records that survive compaction, encoded as
  // the payload of a log record, and may be empty. `pass` describes all blocks that this compaction has
  // written, including `block`.
  SharedBytes block = {};
  bool compressed = false;
  store::BlockChain pass = {};
  CleanedRange range = {};  // what the compaction pass has moved out of the log; only for Step::finish

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const { return 2 * kCommandBytes + block.size(); }
  // Returns false so that the command is accepted on a full disk, which compaction may be the only way to
  // free.
  bool grows() const { return false; }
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
