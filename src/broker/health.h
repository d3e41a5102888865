// The state of a node, as /health and /status report it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "machine/model/effects.h"
#include "qlog/verify/scrub.h"
#include "replica/role.h"

namespace queen::broker {

// Version of the data that a node of this build writes, its effect catalogue; a newer one it refuses (BR-7).
inline constexpr std::uint64_t kClusterVersion = machine::kKindsVersion;

// The scrub of the store (CR-3).
struct ScrubStats {
  std::uint64_t passes = 0;          // full ones since the start
  std::uint64_t rows = 0;            // verified by the pass that runs
  std::int64_t last_pass_at_us = 0;  // wall clock at its end, 0 = none yet
  std::int64_t last_pass_took_us = 0;
};

// Messages of a queue that their retention would have removed, were it not for the hold of a sink (HD-18).
// About: a message counts as its partition's messages do on average.
struct RetentionHold {
  std::string tenant, queue, sink;
  std::uint64_t bytes = 0;
};

struct Health {
  bool ready = false;
  replica::Role role = replica::Role::leader;
  std::uint64_t term = 0, applied = 0, commit = 0;
  std::uint64_t cold_claims = 0;  // claims that began with a message whose append row had left RAM (CE-8)
  ScrubStats store_scrub;
  std::uint64_t retention_rounds = 0;  // that began with nothing left to do of the round before
  std::string stopped_cause;           // not empty once the node takes no more writes
  std::vector<std::pair<std::string, std::string>> warnings;  // (code, text)
  std::int64_t clock_lead_us = 0;                             // of log time over the wall clock
  // Leases of a group that ran out since the start (HD-38).
  struct ExpiredLeases {
    std::string tenant, queue, group;
    std::uint64_t count = 0;
    std::uint64_t repeated = 0;  // those whose first message had expired before
  };
  std::vector<ExpiredLeases> expired_leases;
  std::vector<RetentionHold> retention_holds;  // as of the last round of retention
  // SP-2. `error_class`: `deterministic` (every node would fail alike) or `node`.
  struct ApplyFailure {
    std::uint64_t index = 0, term = 0;
    std::string digest, error_class, error;
  };
  std::optional<ApplyFailure> apply_failure;
  std::vector<qlog::DamagedFile> damaged;  // log files with records that do not verify
};

}  // namespace queen::broker
