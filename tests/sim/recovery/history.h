// Runs one history in which an operator recovers, joins and removes nodes at the wrong times.
#pragma once

#include "sim/history.h"

namespace queen::sim {

// `plan.recovery` must be set.
Verdict run_recovery_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines);

}  // namespace queen::sim
