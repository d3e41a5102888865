// The broker's assignors (KIP-848). They are deterministic, and give each partition to one subscriber.
#pragma once

#include <set>
#include <span>
#include <vector>

#include "base/ids.h"

namespace queen::kafka {

struct TopicPartition {
  Uuid topic;
  std::int32_t number = 0;
  auto operator<=>(const TopicPartition&) const = default;
};
using PartitionSet = std::set<TopicPartition>;

struct AssignableTopic {
  Uuid id;
  std::int32_t partitions = 0;
  std::vector<std::size_t> subscribers{};  // indexes of members; ascending, and at least one
};

// Gives the subscribers of each topic consecutive ranges, so that topics of equal size are co-partitioned.
std::vector<PartitionSet> assign_ranges(std::span<const AssignableTopic> topics, std::size_t members);

// Starts from the `previous` result, and moves a partition only to a member that has at least two partitions
// fewer than the present owner.
std::vector<PartitionSet> assign_uniformly(std::span<const AssignableTopic> topics,
                                           std::span<const PartitionSet> previous);

}  // namespace queen::kafka
