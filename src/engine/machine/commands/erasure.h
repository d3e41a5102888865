// Erasing an entity, which is one partition, from the replicated state. docs/internals/erasure.md also covers
// the later stages, which purge the files of every node and rewrite the lake.
//
// The problem. An entity's data is not only in its messages. Timers, records staged by Kafka transactions,
// dead letters, traces and stream state have copies, and the first three can turn into new messages at any
// time. There may be too many of these rows for one entry, and a restored backup brings all of them back.
//
// The rule. An erasure takes bounded steps, between which other commands run:
//
//   step 1      step 2      ...   the last step, in one entry
//   deletes     deletes           finds no more rows; moves the cursors and the partition's start to its end;
//   some rows   some rows         stores the receipt (store::ErasureRow) with the log time `before`
//
// The sink copies each receipt to the bucket. After a restore it submits the erasure again, with the original
// `before`. Such a repetition removes only what is older than that time, because the entity's name may have
// been used again since.
//
// Why it is safe. The messages go last. If they went first, a timer that fired between two steps would put
// erased data back into the partition. In this order, it becomes a message that the last step removes. The
// receipt is in the same entry as that removal, so an erasure that is interrupted has no receipt, and is
// simply submitted again.
//
// Between a restore and the repetition, a restored timer can still fire, and its message is then newer than
// `before`. The planner notes such messages, so that the repetition can remove them or report them in the
// receipt; see DerivedMessages in machine/model/erasures.h.
#pragma once

#include "machine/commands/command.h"
#include "machine/model/erasures.h"

namespace queen::machine {

// What one step of an erasure passes to the next.
struct EraseCursor {
  static constexpr std::size_t kOriginalFields = 2;
  store::ErasedCounts removed = {};
  // The key of the next timer to examine, or nullopt once all have been.
  std::optional<std::string> next_timer = std::string();
  // Where the scan of open Kafka transactions resumes: the transactional id, or nullopt once all have been
  // examined, and the number of its next row. Both are unused before kErasureRow2Version.
  std::optional<std::string> next_transactor = std::string();
  std::uint64_t next_staged = 0;
  std::uint64_t staged = 0;  // how many records the erasure has removed from open Kafka transactions so far
};
BOOST_DESCRIBE_STRUCT(EraseCursor, (), (removed, next_timer, next_transactor, next_staged, staged))

// One step of erasing a partition's timers, uncommitted Kafka records, dead letters, traces and stream state;
// the broker repeats it until the outcome has a receipt in `row`. The step that finds no more also removes
// the messages and stores that receipt. The partition need not exist; if it does, it keeps its offsets.
// Codes: not_found (nothing is known of the queue), conflict (see `whole_partition`), overloaded
// (kRunningMax), retry (`before` is later than the log's time).
struct EraseCommand {
  static constexpr std::size_t kCommandId = 41, kOriginalFields = 5;
  using Outcome = struct EraseOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::end;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::reserve;
  static constexpr std::size_t kRunningMax = 10'000;  // the most erasures that a tenant may have running
  std::string queue, partition;
  // Set to repeat an erasure after a restore: the original erasure's cutoff time (ErasureRow::before). The
  // command does nothing if the store has the receipt of that erasure or of a later one. Messages after the
  // cutoff stay, from the first one that was not made from erased data (see DerivedMessages).
  std::optional<std::int64_t> before = {};
  EraseCursor cursor = {};
  ColdData cold = {};  // data that the broker has read from disk because an earlier outcome asked for it
  // Confirms that the whole partition is to be erased. A new erasure needs it in a Kafka topic with numbered
  // partitions, where one partition has the records of many keys.
  bool whole_partition = false;

  void check(CommandRules& rules) const { rules.cold_data(cold); }
  std::uint64_t estimated_bytes() const { return kCommandBytes * (1 + kDefaultBounds.erase_rows); }
  bool grows() const { return false; }
  bool advance(const Outcome& last);
};
BOOST_DESCRIBE_STRUCT(EraseCommand, (), (queue, partition, before, cursor, cold, whole_partition))

struct EraseOutcome {
  static constexpr std::size_t kOutcomeId = 36;
  EraseCursor cursor;
  std::optional<store::ErasureRow> row = {};
  // Data to read from disk before resubmitting; if any, nothing changed.
  std::vector<ColdRead> cold_reads = {};
};
BOOST_DESCRIBE_STRUCT(EraseOutcome, (), (cursor, row, cold_reads))

inline bool EraseCommand::advance(const Outcome& last) {
  cursor = last.cursor;
  return !last.row;
}

// Records how far an erasure has got in the nodes' files and in the lake. `before`, the erasure's cutoff
// time, identifies it. Progress that is already recorded is ignored, and so is that of an erasure which a
// later one has replaced.
struct ErasureProgressCommand {
  static constexpr std::size_t kCommandId = 42;
  using Outcome = Nothing;
  // No memory limit refuses the command, because it only replaces one row.
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  std::string queue, partition;
  std::int64_t before = 0;
  store::LakeErasure lake = {};
  // Every replica has purged the data of the erasures up to this log index from its files.
  std::uint64_t purged_through = 0;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return 4 * kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(ErasureProgressCommand, (), (queue, partition, before, lake, purged_through))

using ErasureFamily = Family<EraseCommand, ErasureProgressCommand>;

namespace detail {
RequestResult<EraseOutcome> plan(Cycle&, const Command&, const EraseCommand&);
Nothing plan(Cycle&, const Command&, const ErasureProgressCommand&);
// Returns the timestamp of the partition's last message, or 0. Called before an append, it gives the `after`
// to pass to note_derived().
std::int64_t last_message_time(const View& view, std::string_view tenant, std::string_view queue,
                               std::string_view partition);
// Records that the broker has made messages from stored data, such as timers, which a restore may have
// brought back after its erasure. The repeated erasure can then remove them too. Call it after appending the
// messages; it raises `run.through` to the timestamp of the last.
void note_derived(Cycle& cycle, const std::string& tenant, std::string_view queue, std::string_view partition,
                  DerivedMessages::Run run);
// Records that a dead letter was replayed into its own partition, so that an erasure repeated after a restore
// can remove the new message too. `after` is the partition's last_message_time() before the replay.
void note_replayed(Cycle& cycle, const std::string& tenant, std::string_view queue,
                   const store::DeadLetterRow& dead_letter, std::int64_t after);
}  // namespace detail

}  // namespace queen::machine
