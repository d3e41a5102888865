// Cold-read workload. Append rows are evicted after a second. Groups seek back to them by timestamp, offset
// and subscription policy, and are deleted and recreated.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct ColdReadsPlan {
  std::string queue = "attic";
  std::int64_t partitions = 2, readers = 1;
  std::int64_t pushes = 6, calls = 8;
  std::int64_t pause_us_max = 300 * kMsUs;
  std::int64_t delay_seconds = 0;   // delayedProcessing
  std::int64_t window_seconds = 0;  // windowBuffer
};
ColdReadsPlan draw_cold_reads(Rng& rng, bool small, bool encrypted);

std::unique_ptr<Workload> make_cold_reads(Harness& harness, ColdReadsPlan plan);

}  // namespace queen::sim
