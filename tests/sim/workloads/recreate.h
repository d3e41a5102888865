// Deletes and recreates a queue under concurrent pushes and pops. Deleted messages must not reappear.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct RecreatePlan {
  std::string queue = "reborn";
  std::int64_t partitions = 2, producers = 1, consumers = 1;
  std::int64_t pushes = 8;  // per producer
  std::int64_t deletions = 3;
  std::int64_t pause_us_max = 200 * kMsUs;
  std::int64_t deletion_interval_us_max = 800 * kMsUs;  // between two deletions
};

RecreatePlan draw_recreate(Rng& rng, bool small, bool encrypted);
std::unique_ptr<Workload> make_recreate(Harness& harness, RecreatePlan plan);

}  // namespace queen::sim
