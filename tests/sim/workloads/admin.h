// Admin workload: flags, quotas, ephemeral queue declarations and message traces.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct AdminPlan {
  std::int64_t clients = 1, calls = 6;
  std::int64_t pause_us_max = 50 * kMsUs;
  std::int64_t trace_retention_us = 7LL * 86'400 * kSecondUs;  // node setting
};
AdminPlan draw_admin(Rng& rng, bool small, bool encrypted);

std::unique_ptr<Workload> make_admin(Harness& harness, AdminPlan plan);

}  // namespace queen::sim
