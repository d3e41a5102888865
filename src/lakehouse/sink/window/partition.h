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

// An element of a set of partitions that is sorted by a timestamp, then by name. The sink reads only the
// start of such a set, so that its cost does not grow with the number of partitions.
using TimedPartition = std::pair<std::int64_t, Partition*>;
struct ByTimeAndName {
  bool operator()(const TimedPartition& a, const TimedPartition& b) const;
};
using PartitionOrder = std::set<TimedPartition, ByTimeAndName>;

// A partition's membership in at most one sorted set of partitions (PartitionOrder), so that it can be moved
// or removed without a search.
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
  std::uint64_t next = 0;  // the next offset to read
  std::int64_t last_offset = -1;
  std::uint64_t log_start = 0;
  std::int64_t created_at = 0, last_write_at = 0;
  std::int64_t read_up_to = kNever;    // lower bound on the timestamps of unread records
  std::int64_t caught_up_at = kNever;  // the latest broker time at which no record was left to read
  std::uint64_t first_seen_attempt = 0;
  std::uint32_t generation = 0;  // incremented when the partition is deleted, to invalidate in-flight reads
  bool position_pending = false;
  bool removed = false;    // the broker has reported the partition as deleted
  bool replaying = false;  // reading may be at offsets that were already committed to the lake, or skipped
  bool from_checkpoint = false;  // the initial read offset came from a checkpoint
  bool in_flight = false;        // a fetch, or a search for an offset by time, is outstanding
  bool parked = false;           // the last fetch made no progress; retry after the polling interval
  // Buffered records older than this belong to a deleted partition of the same name.
  std::int64_t incarnation_start = kNever;
  RecordList buffer;  // records read but not yet assigned to a closed window, in timestamp order
  OrderEntry by_frontier, by_first_record;

  bool caught_up() const { return !position_pending && static_cast<std::int64_t>(next) > last_offset; }
};

// Returns whether the buffered records older than `cap` have a total size (weight_of()) of at least `weight`.
// Like cut_at_weight(), it takes partitions ordered by their first buffered record, and visits only the
// oldest `weight` of records.
bool weighs_at_least(const PartitionOrder& buffered, std::uint64_t weight, std::int64_t cap);
// The timestamp at which the buffered records, oldest first, reach a given total size, and the next higher
// timestamp among them, or kForever if there is none.
struct WeightCut {
  std::int64_t last = kNever, next = kForever;
};
WeightCut cut_at_weight(const PartitionOrder& buffered, std::uint64_t weight);

}  // namespace queen::sink::detail
