// Says where the bytes of a message are, from its offset and its partition's row. Retention, a purge, an
// erasure and Kafka's DeleteRecords change that, all through machine/plan/partition_start.h.
//
//   0                       txns_start          log_start            last_offset
//   | maybe_in_lake or gone | pinned_in_log     | log                |
#pragma once

#include "store/typed/lookups.h"

namespace queen::machine {

enum class Place : std::uint8_t {
  log,  // it is retained
  // It has been removed, but its record stays in the log as long as its transaction id is remembered. A dead
  // letter that is made now can still keep the record.
  pinned_in_log,
  // The queue is read beyond retention. Only the lake knows whether the table's retention has expired the
  // message, so the planner never deletes a copy of it.
  maybe_in_lake,
  gone,
};

// `offset` is in 0..last_offset. Whatever this returns, an existing dead letter or redriven message without a
// copy keeps its own record in the log. A lease keeps its records too, but a new dead letter cannot rely on
// that.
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
