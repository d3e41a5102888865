// What Broker::open() takes. Separate from broker.h so that users of a broker do not include the log.
#pragma once

#include <cstdint>
#include <string>

#include "base/async/executor.h"
#include "base/crash_points.h"
#include "broker/metrics/metrics.h"
#include "qlog/compaction/compaction.h"
#include "qlog/queue_logs.h"
#include "replica/local/local_replicator.h"

namespace queen::store {
class CheckpointHome;
}

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::broker {

struct RetentionSettings {
  std::int64_t interval_us = 5'000'000;                 // from the start of a round to the next
  std::int64_t partitions_per_s = 50'000;               // looked at; at least 1
  std::size_t batch_appends = 1'000;                    // of one partition and step; at least 1
  std::int64_t txn_window_min_us = 900'000'000;         // shortest life of a hash list
  std::int64_t cleanup_us = 30LL * 86'400 * 1'000'000;  // without a write; 0 = idle partitions stay
  bool rows_window = true;  // append rows leave RAM with the dedup window (storage.md RT-9)
};

struct TraceSettings {
  std::int64_t retention_us = 7LL * 86'400 * 1'000'000;
  std::uint32_t trim_limit = 512;  // traces dropped by one step
};

// Firing of timers (api-state.md TM-8, TM-9).
struct TimerSettings {
  std::int64_t tick_us = 50'000;              // 0 = timers never fire
  std::size_t fire_batch = 256;               // of one step
  std::uint64_t fire_bytes_max = 4ULL << 20;  // of one step's frames; one timer always goes
  std::int64_t backoff_min_us = 1'000'000, backoff_max_us = 60'000'000;
  std::int64_t transient_backoff_us = 1'000'000;
  std::uint32_t attempts_max = 5;  // permanent refusals before a timer becomes a dead letter
};

struct Settings {
  std::string directory;                         // QUEEN_RAFT_DIR
  qlog::Options logs;                            // directory filled in by open()
  std::uint64_t map_bytes = 0;                   // 0 = built in
  bool store_verify = false;                     // scrub the whole store at open (CK-4)
  bool store_verify_reads = false;               // every read of the store verifies its checksum (CK-3)
  std::int64_t scrub_every_us = 21'600'000'000;  // 0 = off
  std::uint64_t scrub_rows_per_s = 2000;
  std::int64_t durable_every_us = 1'000'000;
  std::uint64_t durable_every_bytes = 256ULL << 20;
  std::size_t batch_commands_max = 4096;
  std::uint64_t batch_bytes_max = 4ULL << 20;
  std::size_t pipeline = 8;  // entries in flight
  std::size_t command_queue_depth = 16384;
  std::uint64_t entry_bytes_max = 96ULL << 20;
  int zstd_level = 1;
  std::int64_t kv_sweep_us = 1'000'000;
  std::uint32_t kv_sweep_limit = 512;
  int fsync_threads = 32;
  double disk_high_pct = 85, disk_low_pct = 80;
  std::int64_t disk_check_us = 100'000;
  std::uint64_t reserve_bytes = 0;    // kept back for a full volume (HD-30)
  std::uint64_t admit_bytes_max = 0;  // of writes that wait to be planned; 0 = no limit
  std::int64_t admit_hold_us = 15'000'000;
  bool wall_clock = false;  // stamps follow the wall clock alone (QUEEN_RAFT_CLOCK)
  RetentionSettings retention;
  TraceSettings traces;
  TimerSettings timers;
  const crypto::PayloadCipher* cipher =
      nullptr;  // outlives the broker; null = payloads stay as they are stored
  std::uint64_t scrub_bytes_per_second = 8ULL << 20;  // of the log scrub; 0 = off
  MetricsSettings metrics;
  qlog::CompactionSettings compaction;  // its clock is filled in by open()
  replica::Factory make_replicator = replica::local_replicator();
  Executors* executors = nullptr;                    // outlives the broker; null = threads of its own
  CrashPoints* crash_points = nullptr;               // outlives the broker; null = none
  store::CheckpointHome* checkpoint_home = nullptr;  // outlives the broker; null = the LMDB file
};

}  // namespace queen::broker
