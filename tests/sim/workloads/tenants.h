// Tenant sink workload. Creates, changes, disables and enables a control-plane row, then checks the tenant's
// lake.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct TenantsPlan {
  std::string queue = "rides";
  std::int64_t partitions = 2, pushes = 6;
  std::int64_t changes = 2;  // updates of the sink row
  std::int64_t pause_us_max = 500 * kMsUs;
  bool all_queues = false;  // the sink mirrors every queue
  bool bad_rows = false;    // also write invalid sink rows
};
TenantsPlan draw_tenants(Rng& rng, bool small);

// Requires a node with a cipher and NodePlan::tenant_sinks.
std::unique_ptr<Workload> make_tenants(Harness& harness, TenantsPlan plan);

}  // namespace queen::sim
