#include "broker/settings.h"

#include "broker/directory_lock.h"
#include "config/reader.h"

namespace queen::broker {
namespace {

using config::kMiBAsBytes, config::kMsAsUs, config::kSecondsAsUs, config::Setting;

void read_memory_settings(config::Reader& in, std::uint64_t memory_bytes, Settings& out) {
  in.section("Memory");
  MemorySettings& memory = out.memory;
  in.common().integer(
      memory.limit_bytes, "QUEEN_MEMORY_LIMIT_MB", {0, 1LL << 30, kMiBAsBytes, memory_bytes},
      "Memory that the process may use. 0 = the limit of its cgroup, or else the machine's memory. "
      "Under a small limit, the memory budgets that are not set shrink to fit it.");

  in.integer(memory.tenant_bytes_max, "QUEEN_TENANT_MEMORY_MB",
             {0, 1LL << 30, kMiBAsBytes, std::max(memory.limit_bytes / 8, config::kBudgetBytesMin)},
             "Memory for the rows, consumers and in-memory queues of each tenant but the default one, above "
             "which its new data is rejected with 403. 0 = an eighth of the memory limit, and at least 4.");
  config::fit_budget(memory.consumer_bytes_max, memory.limit_bytes / 8);
  in.integer(memory.consumer_bytes_max, "QUEEN_CONSUMER_MEMORY_MB", {1, 1 << 20, kMiBAsBytes},
             "Memory for the members of Kafka groups, share sessions and the list of consumers. One tenant "
             "may use up to three eighths of it.");

  out.dedup.bytes_max = 0;
  in.integer(out.dedup.bytes_max, "QUEEN_DEDUP_MEMORY_MB",
             {0, 1LL << 30, kMiBAsBytes, std::min(DedupSettings::kBytesDefault, memory.limit_bytes / 4)},
             "Memory for deduplication. Older transaction ids are looked up on disk. 0 = 384, or a quarter "
             "of the memory limit if that is less.");

  std::uint64_t response_bytes = out.responses->bytes_max();
  config::fit_budget(response_bytes, memory.limit_bytes / 16);
  in.integer(
      response_bytes, "QUEEN_RESPONSE_BUDGET_MB", {1, 1 << 20, kMiBAsBytes},
      "Memory for responses that clients have not received yet. As it fills, responses get fewer messages.");
  out.responses = std::make_shared<ResponseBudget>(response_bytes);

  config::fit_budget(out.recent_bytes_max, memory.limit_bytes / 32);
  in.integer(out.recent_bytes_max, "QUEEN_RECENT_MESSAGES_MB", {0, 1024, kMiBAsBytes},
             "Memory for the newest messages, which pops then need not read from the log. 0 = off.");
}

void read_planner_settings(config::Reader& in, std::size_t groups, Settings& out) {
  in.section("Planner");
  in.integer(out.pipeline, "QUEEN_RAFT_PIPELINE", {1, 1024, "entries"},
             "Maximum log entries that are planned but not yet applied.");
  in.integer(out.batch_bytes_max, "QUEEN_RAFT_BATCH_MAX_BYTES", {1, 1LL << 30, "bytes"},
             "Maximum estimated bytes per planning cycle.");
  in.integer(out.groups_per_queue_max, "QUEEN_GROUPS_PER_QUEUE_MAX", {1, 1 << 20, "groups"},
             "Maximum consumer groups of a queue. Each push updates a row for every one of them.");
  in.integer(out.entry_bytes_max, "QUEEN_RAFT_ENTRY_MAX_BYTES", {1, 100'663'296, "bytes"},
             "Maximum bytes that one push may write to one partition.");
  in.integer(out.command_queue_depth, "QUEEN_RAFT_COMMAND_QUEUE_DEPTH", {1, 1 << 24, "commands"},
             "Maximum commands queued for planning. Further requests wait until their deadline; above twice "
             "this number they get 429.");

  // By default, writes that wait to be planned may take enough memory to fill every log entry that can be in
  // flight, and two more.
  out.admit_bytes_max = std::max<std::uint64_t>(128 << 20, (out.pipeline + 2) * out.batch_bytes_max);
  config::fit_budget(out.admit_bytes_max, out.memory.limit_bytes / 16 / groups);
  in.integer(out.admit_bytes_max, "QUEEN_RAFT_ADMIT_MAX_MB", {0, 1 << 20, kMiBAsBytes},
             "Memory for writes queued for planning; further writes wait. 0 = unlimited. If unset, it holds "
             "at least QUEEN_RAFT_PIPELINE + 2 batches.");
  in.integer(out.admit_hold_us, "QUEEN_RAFT_ADMIT_HOLD_MS", {0, 60'000, kMsAsUs},
             "How long a write waits for admission, with 25% jitter, before it gets 429.");

  in.choice(
      out.wall_clock, "QUEEN_RAFT_CLOCK", {"a clock", {{"monotonic", false}, {"wall", true}}},
      "Source of log timestamps. With monotonic they keep advancing in real time when the wall clock jumps.");
}

void read_store_settings(config::Reader& in, Settings& out) {
  in.section("Store and disk");
  in.integer(out.durable_every_us, "QUEEN_RAFT_DURABLE_EVERY_MS", {1, 3'600'000, kMsAsUs},
             "Interval between store checkpoints. Bounds log replay after a restart. After a slow checkpoint "
             "the next one waits four times its duration, up to ten intervals.");
  in.integer(out.durable_every_bytes, "QUEEN_RAFT_DURABLE_EVERY_BYTES", {1, INT64_MAX, "bytes"},
             "Take a checkpoint early after this many log bytes.");

  in.boolean(out.store_verify, "QUEEN_STORE_VERIFY",
             "Run an extra verification of all store rows at startup and log a report.");
  in.boolean(out.store_verify_reads, "QUEEN_STORE_VERIFY_READS",
             "Verify the checksum on every row read. A mismatch aborts the process.");
  in.integer(out.scrub_every_us, "QUEEN_STORE_SCRUB_EVERY_S", {0, 31'536'000, kSecondsAsUs},
             "Interval between scrubs of all rows in the checkpoint file and in memory. 0 = off.");
  in.integer(out.scrub_rows_per_s, "QUEEN_STORE_SCRUB_ROWS_PER_S", {1, 1'000'000, "rows"},
             "Rows verified per second during a scrub.");

  const Setting& high =
      in.common().percent(out.disk_high_pct, "QUEEN_RAFT_DISK_HIGH_PCT",
                          "Disk usage at which writes that need space are rejected with 507.");
  out.disk_low_pct = std::min(out.disk_low_pct, out.disk_high_pct);
  const Setting& low = in.percent(out.disk_low_pct, "QUEEN_RAFT_DISK_LOW_PCT",
                                  "Disk usage below which writes are accepted again.");
  if (out.disk_low_pct > out.disk_high_pct) in.reject(low, "must not exceed {}={}", high.name, high.value);
}

void read_log_settings(config::Reader& in, Settings& out) {
  in.section("Queue logs");
  in.integer(out.logs.segment_bytes, "QUEEN_RAFT_SEGMENT_BYTES", {33, 1LL << 40, "bytes"},
             "Size at which a log file is sealed and a new one is started.");
  in.integer(out.zstd_level, "QUEEN_RAFT_QLOG_ZSTD_LEVEL", {0, 19},
             "zstd level of message payloads in the log; 0 stores them raw.");

  in.integer(out.logs.layout_if_new.shards, "QUEEN_QLOG_SHARDS", {0, 4096, "logs"},
             "Number of logs shared by all queues; 0 = one log per queue. Fixed when the data directory is "
             "created.");
  in.integer(out.logs.layout_if_new.lanes, "QUEEN_QLOG_LANES", {1, 64, "logs"},
             "Number of logs over which a queue's partitions are spread; not with QUEEN_QLOG_SHARDS. Fixed "
             "when the data directory is created.");
  in.choice(out.logs.entry_copies, "QUEEN_QLOG_ENTRY_LAYOUT",
            {"a layout", {{"stub", false}, {"copies", true}}},
            "How an entry that spans logs is stored. stub: in full in one log, with stubs in the others. "
            "copies: in full in every log.");

  in.integer(out.fsync_threads, "QUEEN_QLOG_FSYNC_THREADS", {1, 1024, "threads"},
             "Threads that fsync logs in parallel during a group commit.");
  in.integer(out.logs.prealloc_bytes, "QUEEN_RAFT_QLOG_PREALLOC_KB", {0, 1 << 20, {"KiB", 1 << 10}},
             "Space zero-filled ahead in a busy log, so that fsync need not update the file size. 0 = off.");
  in.integer(out.logs.fd_cache, "QUEEN_RAFT_QLOG_FD_CACHE", {0, 1 << 20, "files"},
             "Log files kept open for reading; 0 = none.");

  in.integer(out.reclamation.seal_age_us, "QUEEN_QLOG_SEAL_AGE_S", {0, 1 << 30, kSecondsAsUs},
             "Seal a log file when its oldest data reaches this age, so that it can be reclaimed. 0 = never "
             "seal by age.");
  double min_dead_pct = 0;
  in.percent(min_dead_pct, "QUEEN_QLOG_COMPACT_MIN_DEAD_PCT",
             "Percentage of deleted message bytes at which a sealed file is compacted. If unset: any amount "
             "in a per-queue log, 50 in a shared log.");
  if (min_dead_pct > 0) out.reclamation.min_dead_pct = min_dead_pct;
  in.integer(out.scrub_bytes_per_second, "QUEEN_QLOG_SCRUB_MB_PER_S", {0, 1 << 20, {"MiB/s", 1 << 20}},
             "Rate at which sealed log files are verified in the background. 0 = off.");
}

void read_retention_settings(config::Reader& in, Settings& out) {
  in.section("Retention");
  in.integer(out.retention.interval_us, "RETENTION_INTERVAL", {1, 86'400'000, kMsAsUs},
             "Minimum interval between the starts of retention scans.");
  in.integer(out.retention.partitions_per_s, "QUEEN_RAFT_RETENTION_SCAN_PER_S",
             {1, 1'000'000'000, "partitions"}, "Partitions checked per second by the retention scan.");
  in.integer(out.retention.txn_window_min_us, "QUEEN_RAFT_TXN_WINDOW_MIN_S", {1, 1'000'000'000, kSecondsAsUs},
             "Minimum time for which transaction ids are kept, regardless of queue settings.");
  in.boolean(out.retention.rows_window, "QUEEN_RAFT_ROWS_WINDOW",
             "Evict a message's row from memory after the deduplication window. If off, the row is kept as "
             "long as the message, regardless of QUEEN_DEDUP_MEMORY_MB.");

  in.integer(out.retention.cleanup_us, "PARTITION_CLEANUP_DAYS", {1, 36'500, {"days", kDayUs}},
             "Delete an empty partition after this long without a write.");
  bool cleanup = true;
  in.boolean(cleanup, "QUEEN_PARTITION_CLEANUP_ENABLED", "Delete idle, empty partitions.");
  if (!cleanup) out.retention.cleanup_us = 0;

  in.integer(out.cleaner.bytes_per_second, "QUEEN_LOG_CLEANER_MB_PER_S", {1, 1 << 20, {"MiB/s", 1 << 20}},
             "Rate at which the surviving records of compacted topics are rewritten, in each Raft group.");
  in.integer(out.traces.retention_us, "QUEEN_RAFT_TRACE_RETENTION_S", {1, 1'000'000'000, kSecondsAsUs},
             "Age at which traces are dropped.");
  in.integer(out.traces.trim_limit, "QUEEN_RAFT_TRACE_TRIM_LIMIT", {1, 4096, "traces"},
             "Maximum traces removed per step.");

  in.section("Key/value store");
  in.integer(out.kv_sweep_us, "QUEEN_RAFT_KV_SWEEP_MS", {1, 3'600'000, kMsAsUs},
             "How often expired keys are removed.");
  in.integer(out.kv_sweep_limit, "QUEEN_RAFT_KV_SWEEP_LIMIT", {1, 4096, "rows"},
             "Maximum expired keys removed per step.");
}

void read_timer_settings(config::Reader& in, TimerSettings& out) {
  in.section("Timers");
  in.integer(out.tick_us, "QUEEN_RAFT_TIMER_TICK_MS", {0, 3'600'000, kMsAsUs},
             "Interval between checks for due timers. 0 = timers never fire.");
  in.integer(out.fire_batch, "QUEEN_RAFT_TIMER_FIRE_BATCH", {1, 4096, "timers"},
             "Maximum timers fired per step. Steps repeat while timers are due.");
  in.integer(
      out.backoff_min_us, "QUEEN_SWEEPER_BACKOFF_MIN_MS", {1, 60'000, kMsAsUs},
      "Initial retry delay for a timer that failed to fire. Doubles after each failure, up to a minute.");
  in.integer(out.attempts_max, "QUEEN_SWEEPER_MAX_ATTEMPTS", {1, 1'000'000, "attempts"},
             "Failed attempts after which a timer is dead-lettered.");
}

void read_metrics_settings(config::Reader& in, MetricsSettings& out) {
  in.section("Metrics");
  in.integer(out.flush_us, "METRICS_FLUSH_MS", {1000, 3'600'000, kMsAsUs},
             "Interval at which metrics are aggregated and stored.");
  in.integer(out.node_hours, "QUEEN_DASH_NODE_RETENTION_H", {1, 87'600, "h"},
             "Retention period for node metrics.");
  in.integer(out.queue_hours, "QUEEN_DASH_QUEUE_RETENTION_H", {1, 87'600, "h"},
             "Retention period for queue metrics.");
  in.integer(out.queue_rows_max, "QUEEN_DASH_MAX_QUEUE_ROWS", {1, 1'000'000'000, "rows"},
             "Maximum queue metric rows, one per active queue and interval. The oldest are dropped first.");
  in.integer(out.series_max, "QUEEN_METRICS_SERIES_MAX", {0, 100'000, "series"},
             "Maximum Prometheus series per metric of queues, groups or streams. The smallest are combined.");
}

}  // namespace

Settings read_settings(config::Reader& in, std::uint64_t memory_bytes, std::size_t groups) {
  Settings out;
  // The following defaults for the data directory, disk reserve and metrics apply only to a server. Tools
  // that open a broker use the defaults in the struct Settings.
  out.directory = kDefaultDataDirectory;
  out.reserve_bytes = 64 << 20;
  out.metrics.flush_us = kMinuteUs;

  in.section("Node and data directory");
  const Setting& directory =
      in.common().text(out.directory, "QUEEN_RAFT_DIR", "Data directory of this node; locked while in use.");
  if (out.directory.empty()) in.reject(directory, "is empty: it must name the data directory");

  read_memory_settings(in, memory_bytes, out);
  read_planner_settings(in, groups, out);
  read_store_settings(in, out);
  read_log_settings(in, out);
  read_retention_settings(in, out);
  if (const std::uint64_t limit = out.memory.limit_bytes; limit > 0)
    out.cleaner.keys_max =
        std::min(out.cleaner.keys_max, limit / 16 / groups / CleanerSettings::kBytesPerKey);
  read_timer_settings(in, out.timers);
  read_metrics_settings(in, out.metrics);

  in.section("Cluster");
  in.integer(out.ready_lag_us, "QUEEN_RAFT_READY_LAG_MS", {0, 86'400'000, kMsAsUs},
             "/health reports 503 on a node that is behind by more than both this and 1,000 entries.");
  in.integer(out.ready_quorum_us, "QUEEN_RAFT_READY_QUORUM_MS", {0, 86'400'000, kMsAsUs},
             "/health reports 503 once no leader has heard from a majority for this long. 0 = not checked.");
  return out;
}

}  // namespace queen::broker
