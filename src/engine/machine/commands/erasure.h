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
  std::optional<std::string> next_timer = std::string();  // nullopt once all timers have been examined
  // The next transactional id to examine, or nullopt once all have been, and its next staged row. Both are
  // unused before kErasureRow2Version.
  std::optional<std::string> next_transactor = std::string();
  std::uint64_t next_staged = 0;
  std::uint64_t staged = 0;  // staged records removed so far
};
BOOST_DESCRIBE_STRUCT(EraseCursor, (), (removed, next_timer, next_transactor, next_staged, staged))

// One step of removing a partition's timers, staged Kafka records, dead letters, traces and stream state; the
// broker repeats it until the outcome has a row. The step that finds no more also removes the messages and
// stores that row. The partition need not exist; if it does, it keeps its offsets. Codes: not_found (nothing
// is known of the queue), conflict (see `whole_partition`), overloaded (kRunningMax), retry (`before` is
// later than the log's time).
struct EraseCommand {
  static constexpr std::size_t kCommandId = 41, kOriginalFields = 5;
  using Outcome = struct EraseOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::end;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::reserve;
  static constexpr std::size_t kRunningMax = 10'000;  // of a tenant
  std::string queue, partition;
  // If set, the command repeats the erasure that had this ErasureRow::before, unless the store has the
  // receipt of that erasure or of a later one. Later messages stay, from the first one that is not derived
  // from erased data (see DerivedMessages).
  std::optional<std::int64_t> before = {};
  EraseCursor cursor = {};
  ColdData cold = {};  // results of earlier cold reads
  // Must be set for a new erasure in a numbered Kafka topic, where a partition has the records of many
  // entities.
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
  std::vector<ColdRead> cold_reads = {};  // if not empty, nothing changed; read and resubmit
};
BOOST_DESCRIBE_STRUCT(EraseOutcome, (), (cursor, row, cold_reads))

inline bool EraseCommand::advance(const Outcome& last) {
  cursor = last.cursor;
  return !last.row;
}

// Records the progress of the erasure with this `before`. Progress that is already recorded is ignored, and
// so is that of an erasure which a later one has replaced.
struct ErasureProgressCommand {
  static constexpr std::size_t kCommandId = 42;
  using Outcome = Nothing;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;  // it replaces one row
  std::string queue, partition;
  std::int64_t before = 0;
  store::LakeErasure lake = {};
  std::uint64_t purged_through = 0;  // the entry through which every member has purged its files

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return 4 * kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(ErasureProgressCommand, (), (queue, partition, before, lake, purged_through))

using ErasureFamily = Family<EraseCommand, ErasureProgressCommand>;

namespace detail {
RequestResult<EraseOutcome> plan(Cycle&, const Command&, const EraseCommand&);
Nothing plan(Cycle&, const Command&, const ErasureProgressCommand&);
// Returns the time of the partition's last message, or 0. Before derived messages are appended, this gives
// their DerivedMessages::Run::after.
std::int64_t last_message_time(const View& view, std::string_view tenant, std::string_view queue,
                               std::string_view partition);
// Notes that the broker has derived messages from stored data, if that data may have been erased before a
// restore. Call it after appending the messages; it raises `run.through` to the time of the last.
void note_derived(Cycle& cycle, const std::string& tenant, std::string_view queue, std::string_view partition,
                  DerivedMessages::Run run);
// Like note_derived(), for a dead letter that was replayed into its own partition.
void note_replayed(Cycle& cycle, const std::string& tenant, std::string_view queue,
                   const store::DeadLetterRow& dead_letter, std::int64_t after);
}  // namespace detail

}  // namespace queen::machine
