// What Broker::open() takes. Separate from broker.h so that users of a broker do not include the log.
#pragma once

#include <cstdint>
#include <string>

#include "base/async/executor.h"
#include "base/async/pacer.h"
#include "base/crash_points.h"
#include "base/response_budget.h"
#include "broker/bounds.h"
#include "broker/metrics.h"
#include "machine/bounds.h"
#include "qlog/queue_logs.h"
#include "qlog/reclamation/reclamation.h"
#include "replica/raft/settings.h"
#include "replica/replicator.h"
#include "store/bounds.h"

namespace queen::config {
class Reader;
}

namespace queen::machine {
struct Command;
}

namespace queen::store {
class CheckpointFactory;
}

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::broker {

struct RetentionSettings {
  std::int64_t interval_us = 5'000'000;                 // between the starts of two rounds
  std::int64_t partitions_per_s = 50'000;               // scan rate; at least 1
  std::int64_t txn_window_min_us = 900'000'000;         // minimum lifetime of dedup hashes
  std::int64_t cleanup_us = 30LL * 86'400 * 1'000'000;  // idle time until removal; 0 = never
  bool rows_window = true;  // evict append rows from RAM when their dedup window ends
};

struct CleanerSettings {
  // The most bytes that a key takes in the map of a pass, which is while the map's table grows.
  static constexpr std::uint64_t kBytesPerKey = 96;
  std::int64_t interval_us = 1'000'000;               // between searches for partitions that are due
  std::size_t keys_max = (128 << 20) / kBytesPerKey;  // the total of keys in the maps of all passes
  std::size_t block_bytes = 256 << 10;
  // A partition with fewer uncleaned bytes waits for segment.ms or max.compaction.lag.ms.
  std::int64_t dirty_bytes_min = 1 << 20;
  std::int64_t bytes_per_second = 32LL << 20;  // of blocks written, before compression
};

struct DedupSettings {
  static constexpr std::uint64_t kBytesDefault = 384ULL << 20;
  std::uint64_t bytes_max = kBytesDefault;  // for append rows, the planner's index of them, and filters
  std::int64_t check_us = 100'000;          // between checks of the budget
};

struct MemorySettings {
  std::uint64_t limit_bytes = 0;  // of the process; 0 = none
  double high_pct = 85, low_pct = 75;
  std::function<std::uint64_t()> used_bytes;  // measures the process; required if there is a limit
  std::uint64_t tenant_bytes_max = 0;         // of each tenant but the default one and the proxy's; 0 = none
  std::uint64_t consumer_bytes_max = 512ULL << 20;  // the budget of HeldMemory
  // With placement, returns another voter that is at its memory limit, or 0. Thread-safe; may be empty.
  std::function<NodeId()> short_voter{};
};

struct TraceSettings {
  std::int64_t retention_us = 7LL * 86'400 * 1'000'000;
  std::uint32_t trim_limit = 512;  // traces dropped by one step
};

struct TimerSettings {
  std::int64_t tick_us = 50'000;  // 0 = timers never fire
  std::size_t fire_batch = 256;   // timers per step
  std::int64_t backoff_min_us = 1'000'000, backoff_max_us = 60'000'000;
  std::int64_t transient_backoff_us = 1'000'000;
  std::uint32_t attempts_max = 5;  // permanent failures before a timer is dead-lettered
};

struct Settings {
  std::string directory;                         // QUEEN_RAFT_DIR
  qlog::Options logs;                            // directory filled in by open()
  bool store_verify = false;                     // scrub the whole store at open
  bool store_verify_reads = false;               // verify the checksum on every store read
  std::int64_t scrub_every_us = 21'600'000'000;  // 0 = off
  std::uint64_t scrub_rows_per_s = 2000;
  std::int64_t durable_every_us = 1'000'000;
  std::uint64_t durable_every_bytes = 256ULL << 20;
  std::uint64_t batch_bytes_max = 4ULL << 20;
  std::size_t groups_per_queue_max = 1'000;
  std::size_t pipeline = 8;  // entries in flight
  // On a single node, commands that total less than this wait until no entry is in flight.
  std::uint64_t pipelined_bytes_min = 256 << 10;
  std::size_t command_queue_depth = 16384;
  std::uint64_t entry_bytes_max = 96ULL << 20;
  int zstd_level = 1;
  std::int64_t kv_sweep_us = 1'000'000;
  std::uint32_t kv_sweep_limit = 512;
  int fsync_threads = 32;
  double disk_high_pct = 85, disk_low_pct = 80;
  std::int64_t disk_check_us = 100'000;
  std::uint64_t reserve_bytes = 0;    // released when the volume is full
  std::uint64_t admit_bytes_max = 0;  // bytes of writes waiting to be planned; 0 = no limit
  std::int64_t admit_hold_us = 15'000'000;
  bool wall_clock = false;  // log time follows only the wall clock (QUEEN_RAFT_CLOCK)
  Bounds bounds = {};
  machine::Bounds planner_bounds = {};
  store::Bounds store_bounds = {};
  RetentionSettings retention;
  CleanerSettings cleaner;
  DedupSettings dedup;
  MemorySettings memory;
  std::shared_ptr<ResponseBudget> responses = std::make_shared<ResponseBudget>();  // for pops; never null
  std::uint64_t recent_bytes_max = 32ULL << 20;  // of messages kept for pops; 0 = none
  TraceSettings traces;
  TimerSettings timers;
  const crypto::PayloadCipher* cipher = nullptr;      // outlives the broker; null = no encryption key
  std::uint64_t scrub_bytes_per_second = 8ULL << 20;  // log scrub rate; 0 = off
  MetricsSettings metrics;
  qlog::ReclamationSettings reclamation;      // its clock is filled in by open()
  std::optional<replica::RaftSettings> raft;  // set on a cluster node
  // How far behind the leader a cluster node may be and still be ready. It is unready only if it exceeds both
  // limits.
  std::uint64_t ready_lag_entries = 1000;
  std::int64_t ready_lag_us = 2'000'000;
  std::int64_t ready_quorum_us = 5'000'000;  // longest time without a majority; 0 = not checked
  // Tenants that now belong to another Raft group. open() fails if one has data in this directory.
  std::vector<std::string> moved_tenants;
  // With placement, takes the entry index of a membership, and returns true if it is known that no node
  // outside that membership has files of the group. An erasure is not complete until then. Thread-safe; may
  // be empty.
  std::function<bool(EntryIndex)> only_members_have_files;
  // Runs before an entry is applied, and can make it fail. For tests; may be empty.
  std::function<Status(const machine::Entry&)> apply_fault;
  // Runs for each command that has been planned. For tests; may be empty.
  std::function<void(const machine::Command&)> on_planned;
  Executors* executors = nullptr;                       // outlives the broker; null = threads of its own
  Pacer* pacer = nullptr;                               // outlives the broker; null = one of its own
  CrashPoints* crash_points = nullptr;                  // outlives the broker; null = none
  store::CheckpointFactory* checkpoint_home = nullptr;  // outlives the broker; null = the LMDB file
};

// Reads the settings of a node with `groups` Raft groups, except `raft`. `memory_bytes` is the memory limit
// unless a setting gives one.
Settings read_settings(config::Reader& in, std::uint64_t memory_bytes, std::size_t groups);

}  // namespace queen::broker
