// A tenant that fills its account of memory with keys while it dead-letters messages that retention removes.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

inline constexpr std::int64_t kTenantBytesMax = 128 << 10;  // of every simulated node

struct TenantMemoryPlan {
  std::int64_t rounds = 10;
  std::int64_t value_bytes = 40'000;
  std::int64_t pause_us_max = 200 * kMsUs;
};

TenantMemoryPlan draw_tenant_memory(Rng& rng, bool small, bool encrypted);
std::unique_ptr<Workload> make_tenant_memory(Harness& harness, TenantMemoryPlan plan);

}  // namespace queen::sim
