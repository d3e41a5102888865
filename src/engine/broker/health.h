// The state of a replica, as /health and /status report it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/async/job.h"
#include "machine/model/effects.h"
#include "qlog/verify/scrub.h"
#include "replica/cluster.h"

namespace queen::broker {

// The bytes of a queue that are past retention but held for a sink. This is an estimate based on each
// partition's average message size.
struct RetentionHold {
  std::string tenant, queue, sink;
  std::uint64_t bytes = 0;
};

// The totals are since the process started.
struct CleanerStatus {
  std::uint64_t passes = 0, records_removed = 0, bytes_written = 0;
  std::uint64_t partitions_due = 0;  // including those in a pass; 0 on a follower
};

struct Health {
  bool ready = false;
  replica::Role role = replica::Role::leader;
  std::uint64_t term = 0, applied = 0, commit = 0;
  std::optional<replica::ClusterStatus> cluster;  // set on a cluster node
  std::int64_t apply_lag_us = 0;  // while this node is behind the leader, the age of its last applied entry
  std::int64_t data_through_us = 0;  // on a cluster node, the log time of its last applied entry
  struct Claims {
    std::uint64_t cold = 0;  // claims whose first message's append row had been evicted
    std::uint64_t from_memory = 0, from_log = 0;
  };
  Claims claims;
  std::uint64_t recent_message_bytes = 0;
  std::uint64_t erasures_running = 0;
  std::uint64_t retention_rounds = 0;                         // rounds that started with no backlog
  std::string stopped_cause;                                  // set once the replica accepts no more writes
  std::vector<std::pair<std::string, std::string>> warnings;  // (code, text)
  std::int64_t clock_lead_us = 0;                             // log time minus wall time
  // A group's expired leases since startup.
  struct ExpiredLeases {
    std::string tenant, queue, group;
    std::uint64_t count = 0;
    std::uint64_t repeated = 0;  // leases whose first message had been in an expired lease before
  };
  std::vector<ExpiredLeases> expired_leases;
  std::vector<RetentionHold> retention_holds;  // as of the last retention round
  CleanerStatus cleaner;
  // An entry that could not be applied. `error_class` is `deterministic` (every node would fail) or `node`.
  struct ApplyFailure {
    std::uint64_t index = 0, term = 0;
    std::string digest, error_class, error;
  };
  std::optional<ApplyFailure> apply_failure;
  // An entry that was replaced by a skip marker.
  struct SkippedEntry {
    std::uint64_t index = 0, term = 0;
  };
  std::vector<SkippedEntry> skipped;                   // ascending
  std::map<std::string, std::int64_t> stage_cpu_us{};  // see SharedThreads::cpu_us()
  std::vector<JobStatus> jobs;
  std::vector<qlog::DamagedFile> damaged;  // log files with corrupt records
};

}  // namespace queen::broker
