// Shrinks a failing history by removing faults, clients, calls and settings while it still fails.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "sim/plan.h"

namespace queen::sim {

// Applies the named reductions in order. Returns the first invalid name, or an empty string. `salt=N`
// reorders the events of the same plan.
std::string apply_reductions(HistoryPlan& plan, const std::vector<std::string>& reductions);

// Returns the reductions applicable to `plan`, largest first.
std::vector<std::string> applicable_reductions(const HistoryPlan& plan);

// Greedily applies reductions for which `fails` stays true, within `tries_max` runs. Returns those applied.
std::vector<std::string> shrink(const HistoryPlan& plan, const std::function<bool(const HistoryPlan&)>& fails,
                                int tries_max);

}  // namespace queen::sim
