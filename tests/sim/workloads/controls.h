// Controls workload: consumers of two groups fail and hang, while an operator pauses, releases, skips,
// dead-letters, seeks, purges and redrives. checkers/control_history.h has the rules.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct ControlsPlan {
  // Seeks and purges are in some histories only, because they explain repeated and missing messages. With
  // retention, only a dead letter or a redrive keeps a message in the log.
  enum class Extra : std::uint8_t { none, seeks, purges, retention };
  Extra extra = Extra::none;
  std::int64_t partitions = 2, consumers = 2, retry_limit = 1;
  bool encrypted = false;
  std::uint64_t failing_pct = 20;
  std::int64_t duration_us = 3 * kSecondUs;  // over which the clients spread their calls
};

ControlsPlan draw_controls(Rng& rng, bool encrypted);
std::unique_ptr<Workload> make_controls(Harness& harness, ControlsPlan plan);

}  // namespace queen::sim
