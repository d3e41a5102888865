// Producer and consumer workload: duplicate pushes, pops, all ack statuses, lease expiry and retention.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct MessageQueuePlan {
  std::string name;
  std::int64_t partitions = 3, consumers = 2;
  bool encrypted = false;
  std::int64_t retention_seconds = 0;
  std::int64_t completed_retention_seconds = 0;
  bool hold = false;  // retention waits for the sink
  std::int64_t retry_limit = 3;
  std::uint64_t failing_pct = 0;  // of claims whose first message fails
  bool dead_letters = true;
  bool in_bucket = false;
};
struct MessagesPlan {
  std::vector<MessageQueuePlan> queues;
  std::int64_t producers = 2;
  std::int64_t pushes = 20;                    // per producer
  std::int64_t pause_us_max = 200 * kMsUs;     // between pushes
  std::uint64_t concurrent_duplicate_pct = 0;  // of pushes that are sent twice at the same time
  // Uses a one-second deduplication window so that expired files can be reclaimed. Disables duplicate pushes.
  bool short_dedup = false;
};

std::unique_ptr<Workload> make_messages(Harness& harness, MessagesPlan plan);

}  // namespace queen::sim
