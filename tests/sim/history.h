// Runs one history: a node or a cluster and its clients, from the first boot to the final checks.
#pragma once

#include <cstdint>
#include <string>

#include "sim/cluster/counts.h"
#include "sim/plan.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

inline constexpr const char* kEncryptionKey =
    "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

struct Verdict {
  std::uint64_t digest = 0;
  std::string rule, what;  // the violation; empty if none
  std::string trace;       // the last events, if kept
  std::uint64_t steps = 0, boots = 0, messages = 0, calls = 0, responses = 0;
  std::int64_t virtual_us = 0;
  SinkScenarioCounts sink_scenarios;
  ControlCounts control_counts;
  ClusterCounts cluster_counts;
  MixedCounts mixed_counts;
  bool failed() const { return !rule.empty(); }
};

Verdict run_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines = 60);

}  // namespace queen::sim
