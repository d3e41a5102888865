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
  // Retention has removed the message, but its record stays in the log as long as its transaction id is
  // remembered. A dead letter that is made now can still refer to the record.
  pinned_in_log,
  // The message has left the log, and the queue has readBeyondRetention. Only the lake knows whether it has
  // expired the message too, so a stored copy of the message must not be deleted.
  maybe_in_lake,
  gone,
};

// Returns where the message at `offset`, which must be in 0..last_offset, is stored. Whatever the result, an
// existing dead letter or redriven message that has no copy of the payload keeps its record in the log. A
// lease keeps its records too, but a new dead letter cannot rely on that.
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
