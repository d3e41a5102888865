// Erasing an entity (docs/internals/erasure.md).
#pragma once

#include "machine/commands/command.h"
#include "machine/model/erasures.h"

namespace queen::machine {

// What one step of an erasure passes to the next.
struct EraseCursor {
  static constexpr std::size_t kOriginalFields = 2;
  store::ErasedCounts removed = {};
  std::optional<std::string> next_timer = std::string();  // nullopt once all timers have been examined
  // The same for transactional ids, and the next staged row of that one. Unused before kErasureRow2Version.
  std::optional<std::string> next_transactor = std::string();
  std::uint64_t next_staged = 0;
  std::uint64_t staged = 0;  // records removed
};
BOOST_DESCRIBE_STRUCT(EraseCursor, (), (removed, next_timer, next_transactor, next_staged, staged))

// One step of removing a partition's timers, staged Kafka records, dead letters, traces and stream state; the
// broker repeats it until the outcome has a row. The step that finds no more also removes the messages and
// stores that row. The partition need not exist; if it does, it keeps its offsets. Codes: not_found (nothing
// is known of the queue), conflict (see `whole_partition`), overloaded (kRunningMax), retry (`before` is
// ahead).
struct EraseCommand {
  static constexpr std::size_t kCommandId = 41, kOriginalFields = 5;
  using Outcome = struct EraseOutcome;
  static constexpr StopsAt kStopsAt = StopsAt::end;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::reserve;
  static constexpr std::size_t kRunningMax = 10'000;  // of a tenant
  std::string queue, partition;
  // Repeats the erasure that had this ErasureRow::before, unless it or a later one is known. Later messages
  // stay, from the first one that is not derived from erased data (see DerivedMessages).
  std::optional<std::int64_t> before = {};
  EraseCursor cursor = {};
  ColdData cold = {};  // results of earlier cold reads
  // A new erasure in a numbered Kafka topic needs this, because its partitions are not entities.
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

// Records the progress of the erasure with this `before`. Old news, and news of a replaced one, are ignored.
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
// Returns the time of the partition's last message, or 0. A run that is about to be appended follows it.
std::int64_t last_message_time(const View& view, std::string_view tenant, std::string_view queue,
                               std::string_view partition);
// Call it after appending the run, whose `through` is then at least the time of the last message.
void note_derived(Cycle& cycle, const std::string& tenant, std::string_view queue, std::string_view partition,
                  DerivedMessages::Run run);
// The same for the copy of a dead letter in its own partition.
void note_replayed(Cycle& cycle, const std::string& tenant, std::string_view queue,
                   const store::DeadLetterRow& dead_letter, std::int64_t after);
}  // namespace detail

}  // namespace queen::machine
