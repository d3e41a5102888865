// Transaction workload. Workers atomically ack source messages, push results and write keys and timers.
// Checks atomicity and exactly-once processing.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct SinkQueuePlan {
  std::string name;
  std::int64_t partitions = 2;
  bool encrypted = false;
};
struct TransactionsPlan {
  std::string source = "work";
  std::int64_t source_partitions = 2;
  std::vector<SinkQueuePlan> sinks;
  std::int64_t workers = 2;
  std::int64_t pushes = 10;  // to the source
  std::int64_t pause_us_max = 200 * kMsUs;
};

TransactionsPlan draw_transactions(Rng& rng, bool small, bool encrypted);
std::unique_ptr<Workload> make_transactions(Harness& harness, TransactionsPlan plan);

}  // namespace queen::sim
