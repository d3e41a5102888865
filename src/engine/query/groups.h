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
  std::optional<store::LeaseId> lease_id;           // empty unless the cursor has a live lease
  std::uint64_t total_consumed = 0;                 // messages
  std::uint64_t lag = 0;                            // retained messages after the cursor, and redriven ones
  std::int64_t oldest_us = 0;                       // when the first message after the cursor was pushed
  std::int64_t lag_us = 0;                          // the age of the first message after the cursor
  bool implied = false;                             // the group has not read the partition yet
  store::GroupKind kind = store::GroupKind::queen;  // set by lagging()
  std::optional<Limit> limit{};                     // the limit that holds back the cursor's messages
};
// A group on one queue.
struct GroupOnQueue {
  std::string queue, group;
  std::optional<store::GroupRow> registration;
  std::vector<GroupCursor> cursors;  // by partition number; left empty by all()
  // Sums over the cursors.
  std::uint64_t partitions = 0, partitions_behind = 0, lag = 0;
  std::int64_t lag_us_max = 0;
  bool consumed = false;         // has consumed at least one message
  std::optional<Limit> limit{};  // the highest Limit among the cursors
};
struct PositionRequest {
  std::string queue, partition;
};
struct PositionResponse {
  std::string queue, partition;
  std::optional<std::uint64_t> offset;  // the next to read; empty if the group has no position
  std::string metadata;
};
// Thread-safe. Methods block on the disk and may scan every partition of a tenant, so call them through
// AdminService::post(). The store lock is released between batches, so results are not snapshots.
class Groups {
 public:
  virtual ~Groups() = default;
  // Returns totals for every group that has a cursor, ordered by group and queue.
  virtual std::vector<GroupOnQueue> all(const std::string& tenant) = 0;
  // Returns one group's cursors and totals, ordered by queue.
  virtual std::vector<GroupOnQueue> one(const std::string& tenant, const std::string& group) = 0;
  // Returns the cursors whose time lag exceeds `longer_than_us`, largest first.
  virtual std::vector<GroupCursor> lagging(const std::string& tenant, std::int64_t longer_than_us) = 0;
  // Returns the group's positions in the `requested` partitions, in that order. By default, returns all its
  // positions on the queues where it is registered.
  virtual std::vector<PositionResponse> positions(
      const std::string& tenant, const std::string& group,
      const std::optional<std::vector<PositionRequest>>& requested) = 0;
};

}  // namespace queen::query
