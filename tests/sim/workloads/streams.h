// Streams workload. Each atomic cycle acks input, updates a per-partition count and pushes one output per
// input message.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct StreamsPlan {
  std::string source = "flow", sink = "made", group = "stream";
  std::int64_t partitions = 2, workers = 2;
  std::int64_t pushes = 5;
  std::int64_t pause_us_max = 50 * kMsUs;
};
StreamsPlan draw_streams(Rng& rng, bool small, bool encrypted);

std::unique_ptr<Workload> make_streams(Harness& harness, StreamsPlan plan);

}  // namespace queen::sim
