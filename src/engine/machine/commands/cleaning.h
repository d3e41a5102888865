// The steps of a pass of the log cleaner (docs/internals/compaction.md).
#pragma once

#include "machine/commands/command.h"
#include "machine/model/compaction.h"

namespace queen::machine {

// The records that a pass has moved from the log into the base, and the policy under which it did so.
struct CleanedRange {
  std::int64_t end = 0;  // the new log_start
  // Records below this offset have superseded earlier records with the same key. It is at least `end`.
  std::int64_t mapped_end = 0;
  std::int64_t moved_at = 0;        // the timestamp of the record before `end`; 0 if log_start stays
  std::int64_t oldest_live_at = 0;  // the timestamp of the record at `end`
  std::uint64_t bytes = 0;          // uncompressed, of the appends that end in the range
  std::int64_t start = 0;           // retention and erasure have removed the records below this
  CleaningPolicy policy = {};
  std::int64_t cut_bytes = 0;  // see store::BaseRow
};
BOOST_DESCRIBE_STRUCT(CleanedRange, (),
                      (end, mapped_end, moved_at, oldest_live_at, bytes, start, policy, cut_bytes))

// One step of a pass. It does nothing unless the partition's log_start and base still equal `log_start` and
// `base`. So a pass ends when anything else removes records, and a step that is repeated has no effect.
struct CleanCommand {
  static constexpr std::size_t kCommandId = 43;
  using Outcome = struct CleanOutcome;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  // `begin` and `discard` drop the blocks of an unfinished pass. `finish` replaces the base.
  enum class Step : std::uint8_t { begin, write, finish, discard };

  Pid pid;
  Step step = Step::begin;
  std::int64_t log_start = 0;
  std::optional<store::BaseRow> base = {};
  // For `write` and `finish`: `block` is the next block as a record's payload, and may be empty. `pass`
  // describes the blocks of the pass including that one.
  SharedBytes block = {};
  bool compressed = false;
  store::BlockChain pass = {};
  CleanedRange range = {};  // for `finish`

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const { return 2 * kCommandBytes + block.size(); }
  bool grows() const { return false; }  // compaction may be the only way to free a full disk
};
BOOST_DESCRIBE_ENUM(CleanCommand::Step, begin, write, finish, discard)
BOOST_DESCRIBE_STRUCT(CleanCommand, (), (pid, step, log_start, base, block, compressed, pass, range))

struct CleanOutcome {
  static constexpr std::size_t kOutcomeId = 37;
  bool done = false;
  std::optional<store::BaseRow> base = {};  // after the step, if it was done
};
BOOST_DESCRIBE_STRUCT(CleanOutcome, (), (done, base))

using CleaningFamily = Family<CleanCommand>;

namespace detail {
CleanOutcome plan(Cycle&, const Command&, const CleanCommand&);
}  // namespace detail

}  // namespace queen::machine
