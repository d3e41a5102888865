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
// completed, and a `completed` item that is found shortly before the cursor succeeds without an effect. A
// failure of such a message succeeds only if its dead letter exists, or the client would count on a retry.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/small_vector.h"
#include "machine/model/message_place.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// The error for a failure that is reported after the cursor has passed its message.
inline constexpr std::string_view kAlreadySettled =
    "the message is already committed: it was completed or given up, so it gets no retry and no dead letter; "
    "an ack also completes the earlier messages of its partition, so report failures first";

// The items of one ack command that share a partition and lease, with the rows that they refer to.
struct AckTarget {
  const AckCommand& command;
  Pid pid;
  std::span<const std::size_t> items;   // indexes into command.items, in request order
  bool fenced = false;                  // the ack items name a lease id, which must be that of the live lease
  std::optional<store::LeaseId> lease;  // the parsed lease id, unless it is malformed
  store::Partition partition;
  const store::Queue& queue;
  // The consumer group that the ack names or, if it names none, the one that holds the lease.
  const store::Group& group;
  // The group's cursor, with `committed` just before the message that is delivered next. That holds even if
  // the message is a dead letter that was returned to the group (see redriven.h).
  store::CursorRow cursor;

  const store::QueueRow& options() const { return *queue.row; }
  Place place(std::int64_t offset) const { return place_of(queue, partition, offset); }
  bool only_in_lake(std::int64_t offset) const { return place(offset) == Place::maybe_in_lake; }
  // Returns a request to read from disk the metadata of the pushes at offsets [from, to], as far as it has
  // been evicted from memory.
  ColdRead read_evicted(std::int64_t from, std::int64_t to) const {
    return {.kind = ColdRead::Kind::appends,
            .pid = pid,
            .queue_id = queue.hash,
            .from = from,
            .to = std::min(to, partition.rows_start - 1)};
  }
};

// A value for each ack item of one partition and lease. An ack that spans many partitions usually has only a
// few items in each, and these need no allocation.
template <class T>
using PerItem = SmallVector<T, 8>;
using ItemOffsets = PerItem<std::optional<std::int64_t>>;

// Returns a request to read from disk the transaction ids of the messages at offsets [from, to] that are
// retained but evicted from memory, or nullopt if there are none.
std::optional<ColdRead> cold_part(const AckTarget& target, std::int64_t from, std::int64_t to);
// Returns a request to read from disk the transaction ids of recently committed messages that were evicted
// from memory, if any. They are needed to recognise a repeated ack of such a message.
std::optional<ColdRead> cold_look_back(const AckTarget& target);

// Returns the offset in [from, to] of each ack item's message, or nullopt if it is not found. The k-th item
// with the same transaction id gets the k-th message with that id, or the last one if there are fewer.
ItemOffsets resolve_between(const Cycle& cycle, const AckTarget& target, std::int64_t from, std::int64_t to);
// Returns the offset of each ack item's message among the leased messages that are not acked yet, or nullopt.
// It searches the whole lease, however large.
ItemOffsets resolve_leased(const Cycle& cycle, const AckTarget& target);
// Returns the offset of each ack item's message among the redriven messages (dead letters returned to the
// group) that were delivered last, or nullopt.
ItemOffsets resolve_redriven(const Cycle& cycle, const AckTarget& target);

// Returns, for each ack item, whether the group recently committed a message with its transaction id. Checks
// only the items at `positions`, and only against the ids in memory: those in the cursor's lease and in the
// store.
std::vector<bool> finished_before(const Cycle& cycle, const AckTarget& target,
                                  const std::vector<std::size_t>& positions);

// Returns whether this ack item turns its message into a dead letter, provided that the lease is live and the
// cursor reaches the message.
bool makes_dead_letter(const AckTarget& target, const AckItem& item);

// An acked message whose offset has been found. If several ack items name it, the strongest status wins: dlq,
// then failed, retry and completed.
struct ResolvedAck {
  std::int64_t offset = 0;
  AckStatus status = AckStatus::completed;
  const AckItem* item = nullptr;
};

// The result of applying acks to a cursor, computed before any effect is emitted.
struct Settlement {
  store::CursorRow cursor;
  std::vector<const ResolvedAck*> dead_lettered;  // the messages that become dead letters, sorted by offset
  bool released = false;
  bool changed = false;
  std::uint32_t failed = 0;   // number of messages acked as `failed`
  std::uint32_t dropped = 0;  // number of failed messages that the cursor passes without a dead letter
};
// These compute the result of an ack with and without a live lease. `resolved` must not be empty, and must be
// sorted by offset, without duplicates, and above the committed offset.
Settlement settle_leased(const AckTarget& target, const PerItem<ResolvedAck>& resolved, std::int64_t now_us);
Settlement settle_unleased(const AckTarget& target, const PerItem<ResolvedAck>& resolved);

}  // namespace queen::machine::detail
