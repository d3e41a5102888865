// The rules for failed messages, shared by the planner and by the broker, which predicts dead letters.
#pragma once

#include <cstdint>

#include "store/schema/rows.h"

namespace queen::machine {

// Returns how many more times the cursor's batch is redelivered after an ack with the status `failed`.
inline std::int64_t retries_left(const store::QueueRow& queue, const store::CursorRow& cursor) {
  const std::int64_t left = std::int64_t{queue.retry_limit} - cursor.batch_retry_count;
  return left > 0 ? left : 0;
}

// Returns whether a message that fails with no retries left becomes a dead letter. If not, it is dropped.
inline bool keeps_dead_letters(const store::QueueRow& queue) {
  return queue.dead_letter_queue || queue.dlq_after_max_retries;
}

}  // namespace queen::machine
