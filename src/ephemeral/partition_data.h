// The contents of a partition in the form in which they move to another node.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "ephemeral/queue_name.h"

namespace queen::ephemeral {

// Positions are indexes into `messages`. Leases are not kept: a leased message awaits redelivery.
struct PartitionData {
  struct Message {
    std::shared_ptr<const std::string> payload;
    std::int64_t age_us = 0;
  };
  struct Unsettled {
    std::uint64_t position = 0;
    std::uint32_t deliveries = 0, failures = 0;
  };
  struct Group {
    std::string name;
    std::uint64_t next = 0;            // the first message never delivered
    std::vector<Unsettled> unsettled;  // all below `next`
    std::uint64_t skipped = 0;
  };

  QueueName name;
  std::string partition;
  std::vector<Message> messages;  // oldest first
  std::vector<Group> groups;
};

// Appends the messages of `later` to `earlier`. Each group still has to consume what it had to in either
// part, which is all of a part that does not know the group.
void concatenate(PartitionData& earlier, const PartitionData& later);

}  // namespace queen::ephemeral
