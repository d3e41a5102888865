// Where each consumer group stands in one partition, and why its next message is not being delivered.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "query/resources.h"

namespace queen::query {

class Reader;

// Why a group's next message is or is not being delivered. If several states apply, the first in this list is
// reported. One node cannot know whether a consumer is waiting on another, so a PartitionReport says `ready`
// even where `no_consumer` applies.
BOOST_DEFINE_ENUM_CLASS(DeliveryState, paused, held, caught_up, leased, retry_delay, delayed, unreadable,
                        throttled, no_consumer, ready)
BOOST_DEFINE_ENUM_CLASS(PausedBy, queue, group, partition)

// Where one consumer group stands in one partition, and why it is or is not getting messages. Times are
// microseconds on the clock of the log's entries.
struct GroupReport {
  // The first message that the group has not settled.
  struct Head {
    std::int64_t offset = 0;
    bool redriven = false;
    // The message's id, transaction id and timestamp; empty if the message cannot be read.
    std::optional<Uuid> id{};
    std::optional<std::string> transaction_id{};
    std::optional<std::int64_t> created_at{};
  };
  struct Lease {
    store::LeaseId id;
    std::int64_t first = 0, last = 0;  // the leased offsets that are not yet acknowledged, both inclusive
    std::int64_t acquired_at = 0, expires_at = 0;
    bool expired = false;
  };

  std::string name;
  DeliveryState state = DeliveryState::ready;
  // The group's next record has been compacted, so pops cannot read it, and the state is `unreadable`.
  bool in_base = false;
  std::vector<PausedBy> paused_by;
  std::optional<Limit> limit;  // the limit that stops delivery, if the group is `held` or throttled
  // When the group can next get a message: the end of its lease or of a delay, or the time that a rate limit
  // allows.
  std::optional<std::int64_t> ready_at;
  std::int64_t offset = 0;  // the next offset that the group reads
  // The group's unconsumed messages outside and inside its live lease.
  std::int64_t pending = 0, processing = 0;
  std::optional<Head> head;
  Attempts attempts;  // the deliveries and failures of the group's next message, `head`
  std::optional<Lease> lease;
};

struct PartitionReport {
  static constexpr std::size_t kGroupsMax = 200;

  Pid pid;
  store::Partition row;
  // The partition's lowest offset that can be read, from the log or the lake.
  std::int64_t first_readable = 0;
  MessageStats stats;
  std::vector<GroupReport> groups;  // the groups that are registered or have a cursor, sorted by name
  bool truncated = false;           // some groups are left out, because there are more than kGroupsMax
  std::int64_t now_us = 0;
};

// Reports where each consumer group stands in one partition, and why its next message is not being delivered.
// Errors: not_found.
RequestResult<PartitionReport> report_partition(const Reader& reader, Clock& clock,
                                                const PartitionQuery& query);

}  // namespace queen::query
