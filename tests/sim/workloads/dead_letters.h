// Dead-letter workload: fails messages, replays and deletes their dead letters, and seeks consumer groups.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct DeadLettersPlan {
  std::string queue = "sick";
  std::int64_t partitions = 2, groups = 1, consumers = 2;
  bool encrypted = false;
  std::int64_t retry_limit = 1;
  std::int64_t pushes = 6;
  std::int64_t replays = 4;  // or deletions
  std::int64_t seeks = 0;
  std::int64_t pause_us_max = 200 * kMsUs;
};

DeadLettersPlan draw_dead_letters(Rng& rng, bool small, bool encrypted);
std::unique_ptr<Workload> make_dead_letters(Harness& harness, DeadLettersPlan plan);

}  // namespace queen::sim
