// The planner's bounds (see base/bound.h). Nodes need not agree on them: apply uses none, and takes the size
// of a step from the effect.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::machine {

struct Bounds {
  // The most message bytes that one pop leases, because its response is built in memory. The first message is
  // delivered whatever its size.
  Bound<std::uint64_t> pop_bytes{32 << 20, AtLeast{1}};
  // The most redriven messages (dead letters returned to their group) in one lease. Later leases get the
  // rest.
  Bound<std::uint64_t> redriven_per_lease{1'000, AtLeast{1}};
  // How many messages after the cursor are searched for the transaction id of an ack without a lease. The ack
  // of a message beyond them fails.
  Bound<std::int64_t> ack_search_messages{1 << 20, AtLeast{1}};
  // An ack without a lease must search for its message by transaction id. If the ids are no longer in memory,
  // it reads at most this many messages after the cursor from the log, and fails if its message is not among
  // them.
  Bound<std::int64_t> ack_cold_messages{65'536, AtLeast{1}};
  // How many messages before the cursor are searched first to recognise a repeated ack. The search then
  // widens.
  Bound<std::int64_t> ack_look_back_messages{1'024, AtLeast{1}};
  // The most offsets that the deduplication hash table stores for one transaction id hash. A lookup that
  // finds this many may be missing some, so it scans the partition's appends instead.
  Bound<std::size_t> dedup_repeats{32, AtLeast{1}};

  // The most partitions whose cursors a seek moves in one step (one command). A larger seek takes more steps.
  Bound<std::size_t> seek_partitions{1'000, AtLeast{1}};
  // The most queues that a change of a group's subscription start examines in one step (one command).
  Bound<std::size_t> subscribe_queues{1'000, AtLeast{1}};
  // The most messages that one step (one command) removes from the start of a partition. It does not apply if
  // all of the partition's messages are removed.
  Bound<std::int64_t> removal_messages{65'536, AtLeast{1}};
  // The most partitions and cursors, or dead letters, that the purge of a queue or partition handles in one
  // step (one command).
  Bound<std::size_t> purge_rows{500, AtLeast{1}};
  // The most rows that one step (one command) deletes, when deleting a queue, a consumer group, a tenant, the
  // rows left by deleted partitions, or expired Kafka producers.
  Bound<std::size_t> deletion_rows{1'000, AtLeast{1}};
  // The most dead letters that one command deletes because they exceed their queue's limits on age and count.
  Bound<std::size_t> trim_dead_letters{256, AtLeast{1}};
  // Limits the bytes of excess dead letters that one command deletes, because it decodes each with its
  // payload.
  Bound<std::size_t> trim_bytes{1 << 20, AtLeast{1}};
  // Limits the payload bytes of the dead letters that one step of a redrive returns to their consumer groups.
  // The next step takes the remaining dead letters.
  Bound<std::size_t> redrive_copy_bytes{1 << 20, AtLeast{1}};

  // The most rows (timers, dead letters, traces and so on) that the erasure of a partition deletes in one
  // step (one command).
  Bound<std::size_t> erase_rows{500, AtLeast{1}};
  // How many bytes of timers, and of records in open Kafka transactions, the erasure of a partition scans in
  // one step (one command). Neither has an index by partition.
  Bound<std::size_t> erase_scan_bytes{1 << 20, AtLeast{1}};
  // Each new erasure checks this many receipts (stored results) of completed erasures, and deletes the
  // expired ones. With a bound of n, at most about one receipt in n is kept after it has expired.
  Bound<std::size_t> receipts_examined{4, AtLeast{1}};

  // The size at which a KV row of tombstones, which tell a sink of deleted partitions, is full and another is
  // begun.
  Bound<std::size_t> tombstone_bytes{32 << 10, AtLeast{1}};
  // The index from timestamps to offsets has one row for each range of about this many message bytes. A
  // lookup by time reads one such range.
  Bound<std::uint64_t> time_range_bytes{1 << 20, AtLeast{1}};
  // Roughly how many entries the timestamp-to-offset index keeps for offsets that retention has removed from
  // a partition. Such records may still be read from S3 or in compacted form, so their entries are merged
  // instead of deleted.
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
