// Says where the bytes of a message are, from its offset and its partition's row. Retention, a purge, an
// erasure and Kafka's DeleteRecords change that, all through machine/plan/partition_start.h.
//
//   0                       txns_start          log_start            last_offset
//   | maybe_in_lake or gone | pinned_in_log     | log                |
#pragma once

#include "store/typed/lookups.h"

namespace queen::machine {

enum class Place : std::uint8_t {
  log,  // the message is retained in the log
  // The message is past retention and no longer delivered, but the log keeps its record as long as its
  // transaction id is remembered for deduplication. A new dead letter can still refer to that record.
  pinned_in_log,
  // The log no longer has the message, but the queue has the option readBeyondRetention, so it may still be
  // read from the lake. The planner cannot tell whether the lake has expired it, so a copy of it in the
  // store, as in a dead letter, may be the only one and must be kept.
  maybe_in_lake,
  gone,
};

// Returns where the message at `offset`, which must be in 0..last_offset, is stored. The result ignores that
// an existing dead letter, redriven message or lease can keep the message's record in the log for longer.
inline Place place_of(const store::Queue& queue, const store::Partition& partition, std::int64_t offset) {
  if (offset >= partition.log_start) return Place::log;
  if (offset >= partition.txns_start) return Place::pinned_in_log;
  return offset >= store::first_readable(queue, partition) ? Place::maybe_in_lake : Place::gone;
}

// Returns whether a new dead letter can refer to the message's record instead of holding a copy.
constexpr bool has_record(Place place) {
  return place == Place::log || place == Place::pinned_in_log;
}

}  // namespace queen::machine
