#include "config/reader.h"
#include "ephemeral/options.h"

namespace queen::ephemeral {

Settings read_settings(config::Reader& in, std::uint64_t memory_bytes) {
  Settings out;
  in.section("In-memory queues");
  config::fit_budget(out.node_bytes_max, memory_bytes / 8);
  in.integer(out.node_bytes_max, "QUEEN_EPHEMERAL_MAX_BYTES", {1, INT64_MAX, "bytes"},
             "Memory limit for all in-memory queues on this node. Pushes beyond it get 503.");
  in.integer(out.queue_bytes_max, "QUEEN_EPHEMERAL_QUEUE_MAX_BYTES", {1, INT64_MAX, "bytes"},
             "Default and maximum configurable payload bytes per in-memory queue.");
  in.integer(out.queue_length_max, "QUEEN_EPHEMERAL_QUEUE_MAX_LENGTH", {1, 1'000'000'000, "messages"},
             "Default and maximum configurable number of messages per in-memory queue.");
  in.integer(out.lease_seconds, "QUEEN_EPHEMERAL_LEASE_S", {1, kLeaseSecondsMax, "s"},
             "Default lease duration for in-memory queues.");
  in.integer(out.retry_limit, "QUEEN_EPHEMERAL_RETRY_LIMIT", {1, kRetryLimitMax, "attempts"},
             "Failed attempts after which an in-memory message is dropped for a group.");
  in.integer(out.idle_seconds, "QUEEN_EPHEMERAL_IMPLICIT_IDLE_S", {0, 1'000'000'000, "s"},
             "Delete an undeclared in-memory queue after it is empty and idle this long. 0 = never.");
  return out;
}

}  // namespace queen::ephemeral
