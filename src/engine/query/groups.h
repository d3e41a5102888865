// The interface for consumer group positions and lag. It reads this node's applied state.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "query/resources.h"
#include "store/schema/rows.h"

namespace queen::query {

// A group's cursor in one partition.
struct GroupCursor {
  std::string queue, group, partition;
  Uuid partition_id;
  std::optional<store::LeaseId> lease_id;  // empty unless the cursor has a live lease
  std::uint64_t total_consumed = 0;        // how many messages the group has consumed in the partition
  std::uint64_t lag = 0;  // the retained messages after the cursor, plus dead letters awaiting redelivery
  std::int64_t oldest_us = 0;  // when the first message after the cursor was pushed
  std::int64_t lag_us = 0;     // the age of the first message after the cursor
  // The group has no stored cursor in the partition yet, so the values are based on where it will start.
  bool implied = false;
  // Whether it is a native, Kafka or share group. Only Groups::lagging() sets it.
  store::GroupKind kind = store::GroupKind::queen;
  // The limit, such as a rate limit, that delays delivery to the group in this partition, if any.
  std::optional<Limit> limit{};
};
// The progress and lag of one consumer group on one queue.
struct GroupOnQueue {
  std::string queue, group;
  std::optional<store::GroupRow> registration;
  // The group's cursor in each partition, by partition id; Groups::all() omits them.
  std::vector<GroupCursor> cursors;
  // How many partitions the group has a cursor in, in how many it has unread messages, and its total lag in
  // messages.
  std::uint64_t partitions = 0, partitions_behind = 0, lag = 0;
  std::int64_t lag_us_max = 0;
  bool consumed = false;  // the group has consumed at least one message of the queue
  // The limit that delays delivery to the group. If its partitions wait for different limits, this is the
  // first that applies of group_rate, concurrency, partition_rate and hold.
  std::optional<Limit> limit{};
};
struct PositionRequest {
  std::string queue, partition;
};
struct PositionResponse {
  std::string queue, partition;
  std::optional<std::uint64_t> offset;  // the next offset that the group reads; empty if it has no position
  std::string metadata;
};
// Reports the positions and lag of consumer groups. Thread-safe. Methods block on the disk and may scan every
// partition of a tenant, so call them through AdminService::post(). The store lock is released between
// batches, so results are not snapshots.
class Groups {
 public:
  virtual ~Groups() = default;
  // Returns the progress and lag of every consumer group on each queue where it has a cursor, ordered by
  // group and queue.
  virtual std::vector<GroupOnQueue> all(const std::string& tenant) = 0;
  // Returns one group's cursors and totals, ordered by queue.
  virtual std::vector<GroupOnQueue> one(const std::string& tenant, const std::string& group) = 0;
  // Returns the cursors whose next unread message is older than `longer_than_us`, oldest first.
  virtual std::vector<GroupCursor> lagging(const std::string& tenant, std::int64_t longer_than_us) = 0;
  // Returns the consumer group's next offset in each `requested` partition, in that order. If `requested` is
  // not set, returns all its offsets on the queues where it is registered.
  virtual std::vector<PositionResponse> positions(
      const std::string& tenant, const std::string& group,
      const std::optional<std::vector<PositionRequest>>& requested) = 0;
};

}  // namespace queen::query
