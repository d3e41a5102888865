// The table `remnants` and its indexes. A remnant is the messages of a partition that clients can no longer
// read, and that the log keeps for a sink (machine/plan/remnants.cc). Times are log times in µs.
#pragma once

#include <algorithm>
#include <vector>

#include "base/hash.h"
#include "store/schema/key_codec.h"
#include "wire/fields.h"

namespace queen::store {

struct RemnantKey {
  std::string tenant, queue;
  Pid pid;
};
BOOST_DESCRIBE_STRUCT(RemnantKey, (), (tenant, queue, pid))

// Messages that left their queue together, and stop waiting together.
struct RemnantRange {
  std::int64_t first = 0, end = 0;  // the offsets [first, end)
  std::int64_t bytes = 0;           // before compression
  std::int64_t newest_at = 0;       // the timestamp of the last message
  std::int64_t expires_at = 0;      // when the wait ends, even if a sink is still behind
};
BOOST_DESCRIBE_STRUCT(RemnantRange, (), (first, end, bytes, newest_at, expires_at))

struct RemnantRow {
  static constexpr std::string_view kRowName = "remnant";

  std::string partition;
  Uuid uuid;
  std::int64_t created_at = 0;
  // Set once the partition is deleted. The last range then ends where the partition did.
  std::optional<std::int64_t> last_write_at = {};
  std::string sink_hold = {};             // the queue's option retentionSinkHold
  std::vector<RemnantRange> ranges = {};  // by offset; never empty

  bool deleted() const { return last_write_at.has_value(); }
  // The log keeps every message of the partition from this offset on.
  std::int64_t first() const { return ranges.front().first; }
  bool valid() const {
    const auto is_valid = [](const RemnantRange& range) {
      return range.first >= 0 && range.first < range.end && range.bytes >= 0;
    };
    return !ranges.empty() && std::ranges::all_of(ranges, is_valid) &&
           std::ranges::is_sorted(ranges, {}, &RemnantRange::first);
  }
};
BOOST_DESCRIBE_STRUCT(RemnantRow, (), (partition, uuid, created_at, last_write_at, sink_hold, ranges))

// The key of the table `remnant_pids`. The id is a plain number, so that the row's memory counts for the
// tenant in its value: the partition may be gone.
struct RemnantPidKey {
  std::uint64_t pid = 0;
};
BOOST_DESCRIBE_STRUCT(RemnantPidKey, (), (pid))

// The key of the table `remnant_names`. A partition's name may be too long for a key, so it has a hash, which
// several names may share.
struct RemnantNameKey {
  std::string tenant, queue;
  std::uint64_t partition_hash = 0;
  Pid pid;
};
BOOST_DESCRIBE_STRUCT(RemnantNameKey, (), (tenant, queue, partition_hash, pid))

inline RemnantNameKey name_key_of(const RemnantKey& key, const RemnantRow& row) {
  return {key.tenant, key.queue, xxh3_64(row.partition), key.pid};
}

// The remnants of one queue name together.
struct RemnantTotals {
  static constexpr std::string_view kRowName = "remnant totals";

  std::int64_t partitions = 0, messages = 0, bytes = 0;
  // No partition with a remnant was created earlier, and no deleted one was written later.
  std::int64_t created_at = INT64_MAX, last_write_at = 0;
  std::string sink_hold = {};  // that of the remnant that changed last

  // Counts a remnant in if `sign` is 1, and out if it is -1.
  void add(const RemnantRow& row, std::int64_t sign) {
    partitions += sign;
    for (const RemnantRange& range : row.ranges) {
      messages += sign * (range.end - range.first);
      bytes += sign * range.bytes;
    }
    if (sign < 0) return;

    created_at = std::min(created_at, row.created_at);
    last_write_at = std::max(last_write_at, row.last_write_at.value_or(0));
    sink_hold = row.sink_hold;
  }
};
BOOST_DESCRIBE_STRUCT(RemnantTotals, (), (partitions, messages, bytes, created_at, last_write_at, sink_hold))

}  // namespace queen::store
