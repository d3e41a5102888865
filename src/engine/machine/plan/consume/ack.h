// The two phases of an ack: resolving items to offsets (ack_resolve.cc) and updating the cursor
// (ack_settle.cc).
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
  std::optional<store::LeaseId> lease;  // if it is well-formed
  store::Partition partition;
  const store::Queue& queue;
  const store::Group& group;  // the command's or, if that names none, the lease's
  store::CursorRow cursor;    // a head cursor (redriven.h)

  const store::QueueRow& options() const { return *queue.row; }
  Place place(std::int64_t offset) const { return place_of(queue, partition, offset); }
  bool only_in_lake(std::int64_t offset) const { return place(offset) == Place::maybe_in_lake; }
  // Returns a read of the appends in [from, to] whose rows are evicted.
  ColdRead read_evicted(std::int64_t from, std::int64_t to) const {
    return {ColdRead::Kind::appends, pid, queue.hash, from, std::min(to, partition.rows_start - 1), 0, 0};
  }
};

// A value for each item of a target. Among many partitions, most targets have few.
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

// Returns whether the item, under a live lease, makes its message a dead letter if it settles it.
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
  std::uint32_t dropped = 0;  // those of them that were settled without a dead letter
};
// `resolved` must not be empty, and must be sorted by offset, without duplicates, and above the committed
// offset.
Settlement settle_leased(const AckTarget& target, const PerItem<ResolvedAck>& resolved, std::int64_t now_us);
Settlement settle_unleased(const AckTarget& target, const PerItem<ResolvedAck>& resolved);

}  // namespace queen::machine::detail
