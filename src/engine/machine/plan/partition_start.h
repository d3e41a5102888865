// Moves the start of a partition, for retention, purges, erasures, Kafka's DeleteRecords, the log cleaner and
// the eviction of append rows. A partition has three starts, none of which ever moves back:
//
//   0              txns_start                    log_start                    last_offset
//   | forgotten    | removed; ids remembered     | retained                   |
//                  | append rows evicted | append rows in memory              |
//                                        rows_start
//
// `txns_start` is at most the other two. `rows_start` may be on either side of `log_start`.
//
// The problem. Removing messages also changes the retained bytes of the partition and its queue, the base of
// a compacted topic, the time index, the deduplication index, and what a sink must be told. The bytes are the
// hard part: only the size of a whole append is known, but a start may fall inside an append.
//
// The rule. Only advance_start() emits a PartitionStartSet, and it makes all of those changes. An append is
// charged in full until its last message is removed, and is then subtracted once. With two appends, of the
// offsets 0 to 9 and 1,000 bytes, and of the offsets 10 to 19 and 500 bytes:
//
//   log_start        0       4       10    15    20
//   retained bytes   1,500   1,500   500   500   0
//
// Why it is safe. A removal subtracts the appends that end inside its range, and the ranges of successive
// removals do not overlap. So the count does not depend on how many steps the start took, or on who moved it.
// An estimate, such as an average size per message, would let the count drift, and a limit on retained bytes
// would then remove too much or too little.
#pragma once

#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// The messages to remove from a partition: those from its log_start up to `end`. It is valid until log_start
// changes.
struct Removal {
  std::int64_t end = 0;     // the first offset that is not removed
  std::uint64_t bytes = 0;  // uncompressed size of the appends whose last message is removed
  std::optional<std::int64_t> oldest_live_at = {};  // timestamp of the message at `end`, if there is one
};

Removal removal_of_all(const store::Partition& partition);

// Returns the range and size of the partition's messages before `end`, which is at most last_offset + 1. The
// range may end earlier (see Bounds::removal_messages), and the command then needs another step. Returns
// nullopt and sets `cold_read` if sizes must be read from disk, because neither memory nor `known` has them.
std::optional<Removal> measure_removal(const Cycle& cycle, const ColdData& known, Pid pid, std::int64_t end,
                                       ColdRead& cold_read);

// Call it before `removal` deletes a partition's oldest messages. A sink that has not yet stored its starting
// offsets would not notice that they are gone, so this leaves it a KV row with the first removed offset, from
// which it counts the loss; see tombstones.cc.
void plan_early_removal(Cycle& cycle, Pid pid, const Removal& removal);

// What to remove from the start of a partition. A member that keeps its default, or names what is already
// removed, is ignored.
struct StartAdvance {
  Removal messages = {};
  // Deduplication forgets the transaction ids of the messages below this offset, except those of messages
  // that are still retained.
  std::int64_t txns_start = 0;
  // The metadata of the pushed batches below this offset, including their transaction ids, is evicted from
  // memory. Below `txns_start` it is always evicted.
  std::int64_t rows_start = 0;
  std::uint32_t dead_letters_max = 0;  // how many dead letters of removed messages to delete
  // Set if `messages` leave the log through compaction, which has copied the survivors to the partition's
  // compacted records. If unset, removing messages also deletes the compacted records, which are all older.
  bool cleaned = false;
};

// Emits the effects that remove messages or transaction ids from the start of a partition, which must exist.
// Returns false if nothing had to change.
bool advance_start(Cycle& cycle, Pid pid, const StartAdvance& advance);

// Removes the partition's compacted records (its base) below `end`, and aborts a compaction pass that is in
// progress. The blocks that store those records stay until the next pass, unless no record is left.
void trim_base(Cycle& cycle, Pid pid, std::int64_t end);
// Returns the number of compacted records that the partition keeps below its log_start.
std::int64_t base_records(const View& view, Pid pid);

// Returns an offset below which every sink of the queue has committed the partition's messages.
std::int64_t mirrored_end(const Cycle& cycle, Pid pid);

// Returns a sink that may not have committed all retained messages of the partition `only`, or of the whole
// queue if `only` is empty.
std::optional<std::string> sink_behind(const Cycle& cycle, const store::Queue& queue,
                                       std::optional<Pid> only);

}  // namespace queen::machine::detail
