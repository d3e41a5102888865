// Finds the waiting readers of single partitions that an applied entry concerns: pinned pops and fetches.
//
// Thousands of devices may each wait on a partition of their own, so an entry must reach those of the
// partitions that it changes without visiting the others. A reader is therefore indexed by its partition.
//
// The index uses names, not pids. A reader may wait for a partition that its first push will create, or that
// is deleted and created again with another pid. The names are hashed so that waiting copies none of them.
// That is safe, because a wake-up only makes a reader look again: a collision costs one read that finds
// nothing.
//
// Every replica applies every entry, so this works alike on a follower and across a change of the leader.
#pragma once

#include <optional>
#include <span>
#include <string_view>

#include "base/small_vector.h"
#include "machine/model/effects.h"
#include "store/store.h"

namespace queen::broker {

struct PartitionKey {
  static PartitionKey of(std::string_view tenant, std::string_view queue, std::string_view partition);

  std::uint64_t queue = 0;  // the hash of the tenant and queue names (store::queue_hash())
  std::uint64_t partition = 0;
  auto operator<=>(const PartitionKey&) const = default;
};

// Tells the readers of a partition, or of a whole queue, that they may find new messages.
struct WakeUp {
  std::uint64_t queue = 0;
  // The hash of the partition's name; empty to wake the readers of all partitions of the queue.
  std::optional<std::uint64_t> partition{};
  // The consumer group to wake; empty to wake all groups, and fetches too.
  std::optional<std::string_view> group{};
  std::optional<std::int64_t> at_us{};  // when to wake the readers, in log time; empty to wake them now

  // Returns the lowest partition key that this wake-up covers. The other keys that it covers follow directly
  // in the order of PartitionKey.
  PartitionKey first_key() const { return {.queue = queue, .partition = partition.value_or(0)}; }
  bool covers(const PartitionKey& key) const {
    return key.queue == queue && (!partition || key.partition == *partition);
  }
};
using WakeUps = SmallVector<WakeUp, 8>;

// Returns the wake-ups for the waiting readers that `effects` may give new messages. `view` must show the
// state right after `effects`, which the result borrows from.
WakeUps wake_ups_of(const store::View& view, std::span<const machine::Effect> effects);

}  // namespace queen::broker
