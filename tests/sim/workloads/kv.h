// KV workload. Clients contend for a few keys, and the history of each key must be linearizable.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct KvPlan {
  std::int64_t clients = 3;
  std::int64_t keys = 2;
  std::int64_t calls = 10;  // per client
  std::int64_t pause_us_max = 200 * kMsUs;
  bool expiry = true;  // the model can bound log time only if all nodes have the same clock
};

KvPlan draw_kv(Rng& rng, bool small, bool encrypted);
std::unique_ptr<Workload> make_kv(Harness& harness, KvPlan plan);

}  // namespace queen::sim
