// What the window engine knows about one partition, and the orders in which it keeps partitions.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/ids.h"
#include "sink/model/record_list.h"

namespace queen::sink::detail {

// Timestamps for minus and plus infinity.
inline constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::min();
inline constexpr std::int64_t kForever = std::numeric_limits<std::int64_t>::max();

struct Partition;

// Partitions by a timestamp, then by name. The engine's steps read only the start of such an order, so that
// their cost does not grow with the number of partitions.
using TimedPartition = std::pair<std::int64_t, Partition*>;
struct ByTimeAndName {
  bool operator()(const TimedPartition& a, const TimedPartition& b) const;
};
using PartitionOrder = std::set<TimedPartition, ByTimeAndName>;

// A partition's entry in at most one order.
class OrderEntry {
 public:
  void move_to(PartitionOrder& order, TimedPartition entry);
  void remove();

 private:
  PartitionOrder* order_ = nullptr;
  PartitionOrder::iterator at_;
};

struct Partition {
  std::string name;
  std::optional<Uuid> id;
  std::uint64_t next = 0;  // read position
  std::int64_t last_offset = -1;
  std::uint64_t log_start = 0;
  std::int64_t created_at = 0, last_write_at = 0;
  std::int64_t read_up_to = kNever;    // lower bound on the timestamps of unread records
  std::int64_t caught_up_at = kNever;  // safe time at which no unread record remained
  std::uint64_t first_seen_attempt = 0;
  std::uint32_t generation = 0;  // incremented on deletion, to invalidate in-flight reads
  bool position_pending = false;
  bool removed = false;                     // its tombstone has been read
  bool replaying = false;                   // `next` may be below committed or skipped records
  bool from_checkpoint = false;             // the initial position came from a checkpoint
  bool in_flight = false;                   // a fetch or a seek
  bool parked = false;                      // the last fetch made no progress; retry after an idle wait
  std::int64_t incarnation_start = kNever;  // older buffered records belong to an earlier incarnation
  RecordList buffer;                        // in timestamp order
  OrderEntry by_frontier, by_first_record;

  bool caught_up() const { return !position_pending && static_cast<std::int64_t>(next) > last_offset; }
};

// Both take partitions ordered by their first buffered record, and visit only the oldest `weight` of records.
// Returns whether the records older than `cap` weigh at least `weight`.
bool weighs_at_least(const PartitionOrder& buffered, std::uint64_t weight, std::int64_t cap);
// Returns the timestamp at which the records reach `weight`, and the next one, or kForever if none follows.
struct WeightCut {
  std::int64_t last = kNever, next = kForever;
};
WeightCut cut_at_weight(const PartitionOrder& buffered, std::uint64_t weight);

}  // namespace queen::sink::detail
