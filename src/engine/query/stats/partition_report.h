// Where each consumer group stands in one partition, and why its next message is not being delivered.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "query/resources.h"

namespace queen::query {

class Reader;

// Why a group's next message is or is not being delivered. The first state that applies is reported. A
// PartitionReport has `ready` in place of `no_consumer`, because only all nodes together know whether a
// consumer is waiting.
BOOST_DEFINE_ENUM_CLASS(DeliveryState, paused, held, caught_up, leased, retry_delay, delayed, unreadable,
                        throttled, no_consumer, ready)
BOOST_DEFINE_ENUM_CLASS(PausedBy, queue, group, partition)

// Times are microseconds of log time.
struct GroupReport {
  // The first message that the group has not settled.
  struct Head {
    std::int64_t offset = 0;
    bool redriven = false;
    // Empty if the message cannot be read.
    std::optional<Uuid> id{};
    std::optional<std::string> transaction_id{};
    std::optional<std::int64_t> created_at{};
  };
  struct Lease {
    store::LeaseId id;
    std::int64_t first = 0, last = 0;  // unsettled offsets, both inclusive
    std::int64_t acquired_at = 0, expires_at = 0;
    bool expired = false;
  };

  std::string name;
  DeliveryState state = DeliveryState::ready;
  bool in_base = false;  // is_stuck_in_base() is true, which makes the state `unreadable`
  std::vector<PausedBy> paused_by;
  std::optional<Limit> limit;                // set if the group is held or throttled
  std::optional<std::int64_t> ready_at;      // the end of the lease or delay, or the turn under a rate limit
  std::int64_t offset = 0;                   // the next to read
  std::int64_t pending = 0, processing = 0;  // messages outside and inside the live lease
  std::optional<Head> head;
  Attempts attempts;  // of the head
  std::optional<Lease> lease;
};

struct PartitionReport {
  static constexpr std::size_t kGroupsMax = 200;

  Pid pid;
  store::Partition row;
  std::int64_t first_readable = 0;  // see store::first_readable()
  MessageStats stats;
  std::vector<GroupReport> groups;  // that are registered or have a cursor, by name
  bool truncated = false;           // there are more than kGroupsMax
  std::int64_t now_us = 0;
};

// See Resources::partition().
RequestResult<PartitionReport> report_partition(const Reader& reader, Clock& clock,
                                                const PartitionQuery& query);

}  // namespace queen::query
