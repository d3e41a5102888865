// The planner's bounds (see base/bound.h). Nodes need not agree on them: apply uses none, and takes the size
// of a step from the effect.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::machine {

struct Bounds {
  // Frame bytes in a pop, whose response is built in memory. Further messages stay unclaimed. The first
  // message is delivered whatever its size.
  Bound<std::uint64_t> pop_bytes{32 << 20, AtLeast{1}};
  // Redriven messages in a lease. The next lease has the rest.
  Bound<std::uint64_t> redriven_per_lease{1'000, AtLeast{1}};
  // Messages after the cursor that an ack without a lease searches. The ack of a message beyond them fails.
  Bound<std::int64_t> ack_search_messages{1 << 20, AtLeast{1}};
  // Evicted messages after the cursor that an ack without a lease reads from the log. The ack of a message
  // beyond them fails.
  Bound<std::int64_t> ack_cold_messages{65'536, AtLeast{1}};
  // Messages before the cursor in the first step of the search for a repeated ack. The search then widens.
  Bound<std::int64_t> ack_look_back_messages{1'024, AtLeast{1}};
  // Slots of one fingerprint in the deduplication index. A lookup that finds this many searches the rows.
  Bound<std::size_t> dedup_repeats{32, AtLeast{1}};

  // Partitions in a step of a seek. Another step follows.
  Bound<std::size_t> seek_partitions{1'000, AtLeast{1}};
  // Queues that a step of changing a subscription examines. Another step follows.
  Bound<std::size_t> subscribe_queues{1'000, AtLeast{1}};
  // Messages that a step removes from a partition's start, unless it removes all. Another step follows.
  Bound<std::int64_t> removal_messages{65'536, AtLeast{1}};
  // Partitions and cursors, or dead letters, in a step of a purge. Another step follows.
  Bound<std::size_t> purge_rows{500, AtLeast{1}};
  // Rows in a step of deleting a queue, a group, a tenant, garbage or producers. Another step follows.
  Bound<std::size_t> deletion_rows{1'000, AtLeast{1}};
  // Dead letters in a step of trimming a queue. Another step follows.
  Bound<std::size_t> trim_dead_letters{256, AtLeast{1}};
  // Bytes of dead letters in a step of trimming, which decodes each row with its payload. Another step
  // follows.
  Bound<std::size_t> trim_bytes{1 << 20, AtLeast{1}};
  // Bytes of copies that a step of a redrive moves. The next step has the other dead letters.
  Bound<std::size_t> redrive_copy_bytes{1 << 20, AtLeast{1}};

  // Rows that a step of an erasure deletes. Another step follows.
  Bound<std::size_t> erase_rows{500, AtLeast{1}};
  // Bytes of timers, and of staged records, that a step of an erasure scans, because neither has an index by
  // partition. Another step follows.
  Bound<std::size_t> erase_scan_bytes{1 << 20, AtLeast{1}};
  // Receipts of completed erasures that a new erasure examines for expiry. With a bound of n, at most about
  // one receipt in n is kept after it has expired.
  Bound<std::size_t> receipts_examined{4, AtLeast{1}};

  // Bytes in a row of tombstones. Another row is begun.
  Bound<std::size_t> tombstone_bytes{32 << 10, AtLeast{1}};
  // Bytes of messages in a range of the time index, and so in a lookup's read. Another range is begun.
  Bound<std::uint64_t> time_range_bytes{1 << 20, AtLeast{1}};
  // Ranges of the time index below a partition's start, roughly. Records in the lake or in a compacted
  // topic's base outlast retention, so their ranges are merged to stay near this number.
  Bound<std::uint64_t> history_time_ranges{1'024, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (pop_bytes, redriven_per_lease, ack_search_messages, ack_cold_messages,
                       ack_look_back_messages, dedup_repeats, seek_partitions, subscribe_queues,
                       removal_messages, purge_rows, deletion_rows, trim_dead_letters, trim_bytes,
                       redrive_copy_bytes, erase_rows, erase_scan_bytes, receipts_examined, tombstone_bytes,
                       time_range_bytes, history_time_ranges))

inline constexpr Bounds kDefaultBounds;

}  // namespace queen::machine
