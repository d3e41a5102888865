// How an ack moves a cursor.
//
// The problem. A client acknowledges single messages, by transaction id and each with its own status. But a
// group has only one committed offset in a partition, and no state for single messages.
//
// The rule. commands/ack.cc groups the items by partition and lease, and takes each group through two phases:
//
//   1. Resolve (ack_resolve.cc) finds the offset of each item, by the hash of its transaction id. Under a
//      live lease it searches only the leased range (machine/model/leased_range.h).
//   2. Settle (ack_settle.cc) moves the cursor over the resolved messages in offset order. A `completed` item
//      also completes the earlier messages that the ack does not name. The cursor stops before the first
//      message that must be delivered again, and any status but `completed` ends the lease.
//
// With the offsets 10 to 14 leased, and retries left:
//
//   items                                   committed   result
//   12 completed                            12          13 and 14 stay leased
//   14 completed                            14          the lease ends
//   10 completed, 11 failed, 13 completed   10          the lease ends; 11 to 14 are delivered again
//   10 completed, 11 dlq, 13 completed      13          the lease ends; 11 becomes a dead letter
//
// Why it is safe. An item with a lease id moves the cursor only while that lease is live. Otherwise a slow
// consumer could end the lease of its successor, and two consumers would work on the partition at once. Items
// resolve only to offsets above the cursor, so it never moves back. A dead letter is written in the same
// entry as the cursor that passes its message, so a crash cannot lose it.
//
// A client repeats an ack whose response it has lost. The cursor therefore remembers the last lease that was
// completed, and a `completed` item that is found shortly before the cursor succeeds without an effect.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/small_vector.h"
#include "machine/model/message_place.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// The items of one command that share a partition and lease.
struct AckTarget {
  const AckCommand& command;
  Pid pid;
  std::span<const std::size_t> items;   // indexes into the command, in request order
  bool fenced = false;                  // the items have a lease id
  std::optional<store::LeaseId> lease;  // the parsed lease id, unless it is malformed
  store::Partition partition;
  const store::Queue& queue;
  const store::Group& group;  // the group that the command names, or else the lease's holder
  store::CursorRow cursor;    // a head cursor (redriven.h)

  const store::QueueRow& options() const { return *queue.row; }
  Place place(std::int64_t offset) const { return place_of(queue, partition, offset); }
  bool only_in_lake(std::int64_t offset) const { return place(offset) == Place::maybe_in_lake; }
  // Returns a read of the appends in [from, to] whose rows are evicted.
  ColdRead read_evicted(std::int64_t from, std::int64_t to) const {
    return {.kind = ColdRead::Kind::appends,
            .pid = pid,
            .queue_id = queue.hash,
            .from = from,
            .to = std::min(to, partition.rows_start - 1)};
  }
};

// A value for each item of a target. An ack that spans many partitions usually has only a few items in each,
// and these need no allocation.
template <class T>
using PerItem = SmallVector<T, 8>;
using ItemOffsets = PerItem<std::optional<std::int64_t>>;

// Returns a read for the cold part of [from, to], or nullopt if no part is cold.
std::optional<ColdRead> cold_part(const AckTarget& target, std::int64_t from, std::int64_t to);
// Returns a read for the recently committed messages that finished_before() cannot see because they are cold.
std::optional<ColdRead> cold_look_back(const AckTarget& target);

// Returns each item's offset within [from, to], or nullopt if not found. The k-th item with the same id
// resolves to the k-th message with that id, or to the last one if there are fewer.
ItemOffsets resolve_between(const Cycle& cycle, const AckTarget& target, std::int64_t from, std::int64_t to);
// Like resolve_between(), among the unsettled messages of the cursor's lease, however many they are.
ItemOffsets resolve_leased(const Cycle& cycle, const AckTarget& target);
// Like resolve_between(), among the redriven messages that were delivered last.
ItemOffsets resolve_redriven(const Cycle& cycle, const AckTarget& target);

// Returns, for each item, whether the group recently committed a message with its id. Checks only the items
// at `positions`, and only against the cursor's lease and the append rows in the store.
std::vector<bool> finished_before(const Cycle& cycle, const AckTarget& target,
                                  const std::vector<std::size_t>& positions);

// Returns whether the item's message becomes a dead letter if the item settles it under a live lease.
bool makes_dead_letter(const AckTarget& target, const AckItem& item);

// An acked message. If several items resolve to it, the status with the highest precedence wins.
struct ResolvedAck {
  std::int64_t offset = 0;
  AckStatus status = AckStatus::completed;
  const AckItem* item = nullptr;
};

// The result of applying acks to a cursor, computed before any effect is emitted.
struct Settlement {
  store::CursorRow cursor;
  std::vector<const ResolvedAck*> dead_lettered;  // sorted by offset
  bool released = false;
  bool changed = false;
  std::uint32_t failed = 0;   // number of messages acked as `failed`
  std::uint32_t dropped = 0;  // number of failed messages that were settled without a dead letter
};
// These compute the result of an ack with and without a live lease. `resolved` must not be empty, and must be
// sorted by offset, without duplicates, and above the committed offset.
Settlement settle_leased(const AckTarget& target, const PerItem<ResolvedAck>& resolved, std::int64_t now_us);
Settlement settle_unleased(const AckTarget& target, const PerItem<ResolvedAck>& resolved);

}  // namespace queen::machine::detail
