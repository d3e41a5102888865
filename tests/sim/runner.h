// Runs histories in worker processes, so that a crash fails only one history.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "sim/history.h"

namespace queen::sim {

// One seed in sixty-four is a large history, one in four a small one.
Size size_of(std::uint64_t seed);

enum class Only : std::uint8_t {
  all,
  small,
  sink,       // histories with a sink, large ones too
  cluster,    // not among `all`: here a seed means another history, of three or five nodes
  tails,      // likewise, with damage at the end of every log
  placement,  // likewise, with replicas that move
  recovery,   // likewise, with an operator who recovers groups
  kafka,      // likewise, with Kafka producers
  lifecycle,  // likewise, with lake maintenance
  mixed,      // likewise, with all features on the same queues
  mixed_cluster,
  postgres,  // likewise, with only the PostgreSQL connectors
};
HistoryPlan plan_of(std::uint64_t seed, Only only);

struct RunOptions {
  bool with_controls = false;  // skips histories without that workload
  std::uint64_t first = 1, last = 1;
  Only only = Only::all;                    // other seeds are skipped
  std::optional<std::int64_t> seconds_max;  // stops early
  int jobs = 1;
  std::uint64_t twice_every = 0;    // rerun every Nth seed to check determinism; 0 disables
  std::uint64_t failures_max = 10;  // stop after this many
};
struct Failure {
  std::uint64_t seed = 0;
  std::string rule, what;
};
struct RunReport {
  std::uint64_t histories = 0, with_sink = 0, boots = 0, messages = 0, calls = 0, responses = 0, steps = 0,
                twice = 0;
  SinkScenarioCounts sink_scenarios;
  ControlCounts control_counts;
  ClusterCounts cluster_counts;
  MixedCounts mixed_counts;
  std::uint64_t digest = 0;  // order-independent hash of all histories
  std::int64_t virtual_us = 0;
  double seconds = 0, cpu_seconds = 0;
  std::vector<Failure> failures;  // by seed
};

// Calls `before` at the start of each worker process.
RunReport run_seeds(const RunOptions& options, const std::function<void()>& before = nullptr);

// Runs one history in a child process. A crash is reported as a violation.
Verdict run_in_subprocess(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines);

}  // namespace queen::sim
