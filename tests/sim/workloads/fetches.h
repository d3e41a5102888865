// Fetches the partitions of the other workloads, as the API does: after a barrier. Every node must then have
// each message that any client has learnt of.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

std::unique_ptr<Workload> make_fetches(Harness& harness);

}  // namespace queen::sim
