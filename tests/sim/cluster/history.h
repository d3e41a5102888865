// Runs one history of a cluster, from its founding to the final checks on every node.
#pragma once

#include "sim/history.h"

namespace queen::sim {

// `plan.cluster` must be set.
Verdict run_cluster_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines);

}  // namespace queen::sim
