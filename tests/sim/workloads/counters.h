// Counter workload. Increments are not idempotent, so they show a command that takes effect twice. Reads of
// the counter show a node that responds from old state.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct CountersPlan {
  std::int64_t clients = 3;
  std::int64_t calls = 10;  // per client
  std::int64_t pause_us_max = 200 * kMsUs;
  std::uint64_t increment_pct = 60;  // of calls; the others read
};

std::unique_ptr<Workload> make_counters(Harness& harness, CountersPlan plan);

}  // namespace queen::sim
