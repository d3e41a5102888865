// Runs one history of a cluster with placement. Each Raft group has clients and models of its own.
#pragma once

#include "sim/history.h"

namespace queen::sim {

// `plan.placement` must be set.
Verdict run_placement_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines);

}  // namespace queen::sim
