// Moves the start of a partition, for retention, purges, erasures, Kafka's DeleteRecords, the log cleaner and
// the eviction of append rows. No other code emits a PartitionStartSet, so there is one rule for the retained
// bytes: an append is charged in full until its last message is removed, and is then subtracted once.
#pragma once

#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// The messages from a partition's log_start up to `end`. It is valid until log_start changes.
struct Removal {
  std::int64_t end = 0;                             // the first offset that stays
  std::uint64_t bytes = 0;                          // of the appends that end in the range, uncompressed
  std::optional<std::int64_t> oldest_live_at = {};  // of the message at `end`, unless there is none
};

Removal removal_of_all(const store::Partition& partition);

// Measures the messages before `end`, which is at most last_offset + 1. The result may end earlier (see
// Bounds::removal_messages), and the command then needs another step. Returns nullopt and sets `cold_read` if
// it needs the sizes of evicted appends that `known` lacks.
std::optional<Removal> measure_removal(const Cycle& cycle, const ColdData& known, Pid pid, std::int64_t end,
                                       ColdRead& cold_read);

// Tells the sinks that have yet to store a baseline that `removal` is about to be made; see tombstones.cc.
void plan_early_removal(Cycle& cycle, Pid pid, const Removal& removal);

// What to remove from the start of a partition. A part that is left out, or is already removed, is ignored.
struct StartAdvance {
  Removal messages = {};
  std::int64_t txns_start = 0;         // forgets transaction ids, but never those of retained messages
  std::int64_t rows_start = 0;         // evicts append rows; those of forgotten ids always go
  std::uint32_t dead_letters_max = 0;  // how many dead letters of removed messages to delete
  // The survivors of the messages are now in the base. Any other removal of messages drops the base, whose
  // records are all older.
  bool cleaned = false;
};

// The partition must exist. Returns false if nothing had to change.
bool advance_start(Cycle& cycle, Pid pid, const StartAdvance& advance);

// Removes the records of the partition's base that are below `end`, and ends a pass in progress. Their blocks
// stay until the next pass, unless no record is left.
void trim_base(Cycle& cycle, Pid pid, std::int64_t end);
// Returns the number of records in the partition's base.
std::int64_t base_records(const View& view, Pid pid);

// Returns an offset below which every sink of the queue has committed the partition's messages.
std::int64_t mirrored_end(const Cycle& cycle, Pid pid);

// Returns a sink that may not have committed all retained messages of the partition `only`, or without one,
// of the queue.
std::optional<std::string> sink_behind(const Cycle& cycle, const store::Queue& queue,
                                       std::optional<Pid> only);

}  // namespace queen::machine::detail
