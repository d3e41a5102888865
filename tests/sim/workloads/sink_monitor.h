// Periodically scrapes and checks the metrics and health of the sinks.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

std::unique_ptr<Workload> make_sink_monitor(Harness& harness);

}  // namespace queen::sim
