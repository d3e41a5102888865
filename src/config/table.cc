// The broker's settings. After editing, run `queen --settings-markdown > docs/reference/configuration.md`.
#include <array>

#include "config/settings.h"

namespace queen::config {
namespace {

constexpr std::int64_t kMax = INT64_MAX;
constexpr const char* kServer = "Server";
constexpr const char* kNode = "Node and data directory";
constexpr const char* kPlanner = "Planner";
constexpr const char* kStore = "Store and disk";
constexpr const char* kLogs = "Queue logs";
constexpr const char* kRetention = "Retention";
constexpr const char* kState = "Key/value store";
constexpr const char* kEphemeral = "In-memory queues";
constexpr const char* kTimers = "Timers";
constexpr const char* kSecurity = "Security";
constexpr const char* kTokens = "Authentication";
constexpr const char* kMetrics = "Metrics";
constexpr const char* kTests = "Tests only";

constexpr std::array kRows = {
    Row{"PORT", Kind::integer, "6632", 0, 65535, "", kServer, "HTTP port; 0 lets the system choose one."},
    Row{"QUEEN_BIND_ADDR", Kind::text, "0.0.0.0", 0, 0, "", kServer,
        "Address or host name that the HTTP listener binds, without a port."},
    Row{"QUEEN_MAX_BODY_BYTES", Kind::integer, "67108864", 1, 1LL << 32, "bytes", kServer,
        "Maximum size of a request body. Larger requests get 413."},
    Row{"QUEEN_HTTP_BODY_BUDGET_MB", Kind::integer, "256", 1, 1 << 20, "MiB", kServer,
        "Memory for all request bodies over 64 KiB; one body at a time may exceed it. Others wait up to 15 "
        "s, then get 429."},
    Row{"QUEEN_RESPONSE_BUDGET_MB", Kind::integer, "256", 1, 1 << 20, "MiB", kServer,
        "Memory for responses that clients have not received yet. As it fills, responses "
        "get fewer messages."},
    Row{"QUEEN_HTTP_BODY_MIN_RATE", Kind::integer, "4096", 1, 1 << 30, "bytes/s", kServer,
        "A request body that falls 30 s behind this rate gets 408. While bodies wait for memory, the limit "
        "is 2 s behind 1 MiB/s."},
    Row{"QUEEN_HTTP_WRITE_TIMEOUT_MS", Kind::integer, "30000", 100, 3'600'000, "ms", kServer,
        "A connection is closed if the client stops reading a response for this long."},
    Row{"QUEEN_STMT_TIMEOUT_MS", Kind::integer, "30000", 1, 60'000, "ms", kServer,
        "Timeout for acks and other commands."},
    Row{"DEFAULT_TIMEOUT", Kind::integer, "30000", 1, kMax, "ms", kServer,
        "Default timeout for long polls and pushes. Overrides POP_DEFAULT_TIMEOUT_MS."},
    Row{"POP_DEFAULT_TIMEOUT_MS", Kind::integer, "30000", 1, kMax, "ms", kServer,
        "Legacy alias of DEFAULT_TIMEOUT."},
    Row{"DEFAULT_SUBSCRIPTION_MODE", Kind::text, "new", 0, 0, "", kServer,
        "Starting position of a consumer group whose first pop specifies no mode: new or all. Unrecognized "
        "values mean all."},
    Row{"QUEEN_DASH_SIZES_MAX", Kind::integer, "100000", 1, 10'000'000, "partitions", kServer,
        "Maximum partitions listed in a queue response or scanned to find the busiest ones."},
    Row{"LOG_LEVEL", Kind::text, "info", 0, 0, "", kServer,
        "Log filter: a comma-separated list of level and target=level items."},
    Row{"QUEEN_LOG_JSON", Kind::boolean, "false", 0, 0, "", kServer, "Write each log line as a JSON object."},
    Row{"QUEEN_TENANCY_HEADER", Kind::boolean, "false", 0, 0, "", kServer,
        "Read the tenant from the x-queen-tenant header. Requires QUEEN_KV_TRUSTED_PROXY."},
    Row{"QUEEN_KV_TRUSTED_PROXY", Kind::boolean, "false", 0, 0, "", kServer,
        "Confirms that only a trusted proxy can reach this port and set the tenant header."},
    Row{"QUEEN_RAFT_REPLICATOR", Kind::text, "local", 0, 0, "", kNode,
        "local: a single node. raft (or openraft): a member of a cluster. Fixed when the data directory is "
        "created."},
    Row{"QUEEN_RAFT_DIR", Kind::text, "/var/lib/queen/raft", 0, 0, "", kNode,
        "Data directory of this node; locked while in use."},
    Row{"QUEEN_RAFT_NODE_ID", Kind::text, "1", 0, 0, "", kNode,
        "Node id: a positive integer, or ordinal to use the trailing number of HOSTNAME plus 1."},
    Row{"QUEEN_RAFT_GROUPS", Kind::text, "1", 0, 0, "", kNode,
        "Number of independent Raft groups, 1 to 64, over which the tenants are spread. Group N uses the "
        "peer "
        "port plus N. Must be the same on every node, and cannot be changed later."},
    Row{"QUEEN_TENANT_GROUPS", Kind::text, "", 0, 0, "", kNode,
        "Assigns tenants to Raft groups, as tenant=group,... Other tenants are assigned by a hash. Must be "
        "the "
        "same on every node. A tenant that has data cannot move."},
    Row{"QUEEN_CELL_ID", Kind::text, "", 0, 0, "", kNode,
        "Name reported as clusterId. Defaults to the id that was chosen when the cluster was founded."},
    Row{"QUEEN_RAFT_PEERS", Kind::text, "", 0, 0, "", kClusterSection,
        "The voters of a new cluster, as id=raft_host:port/http_host:port,... and the same on every node. "
        "After the first start it only supplies this node's addresses. If unset, the node is the only voter "
        "and has no peer port."},
    Row{"QUEEN_RAFT_LISTEN", Kind::text, "", 0, 0, "", kClusterSection,
        "host:port that the peer port binds. Defaults to all interfaces and this node's port in "
        "QUEEN_RAFT_PEERS."},
    Row{"QUEEN_RAFT_TOKEN", Kind::text, "", 0, 0, "", kClusterSection,
        "Secret with which nodes authenticate each other. Must be the same on every node.", "", true},
    Row{"QUEEN_RAFT_TLS_CERT", Kind::text, "", 0, 0, "", kClusterSection,
        "PEM file with this node's certificate, for mutual TLS on the peer port. Requires the next two."},
    Row{"QUEEN_RAFT_TLS_KEY", Kind::text, "", 0, 0, "", kClusterSection,
        "PEM file with the private key of that certificate."},
    Row{"QUEEN_RAFT_TLS_CA", Kind::text, "", 0, 0, "", kClusterSection,
        "PEM file with the CA that signed the certificates of all nodes."},
    Row{"QUEEN_RAFT_JOIN", Kind::boolean, "false", 0, 0, "", kClusterSection,
        "With an empty data directory, wait to be added to an existing cluster instead of founding one."},
    Row{"QUEEN_RAFT_FORCE_RECOVER", Kind::text, "", 0, 0, "", kClusterSection,
        "Set to this node's id to make it the only voter at startup. Can lose acknowledged writes. Set it on "
        "one node, for one start."},
    Row{"QUEEN_RAFT_APPLY_SKIP", Kind::text, "", 0, 0, "", kClusterSection,
        "Entries that no node can apply, as [gN/]index[:digest],... At startup each is discarded, with the "
        "later "
        "commands of its term. Set the same value on every node."},
    Row{"QUEEN_RAFT_ELECTION_MS", Kind::integer, "1000", 20, 600'000, "ms", kClusterSection,
        "A follower starts an election after a random time between this and twice this without a leader. At "
        "least twice QUEEN_RAFT_HEARTBEAT_MS."},
    Row{"QUEEN_RAFT_HEARTBEAT_MS", Kind::integer, "100", 10, 60'000, "ms", kClusterSection,
        "Interval between the leader's heartbeats."},
    Row{"QUEEN_RAFT_PURGE_HOLD_S", Kind::integer, "600", 1, 31'536'000, "s", kClusterSection,
        "How long the log is kept for a member that makes no progress. One that is away longer may need a "
        "snapshot."},
    Row{"QUEEN_RAFT_LOG_KEEP", Kind::integer, "4096", 1, 1'000'000'000, "entries", kClusterSection,
        "Log entries that are kept for other members even after QUEEN_RAFT_PURGE_HOLD_S."},
    Row{"QUEEN_RAFT_LOG_CACHE_MB", Kind::integer, "128", 1, 1 << 20, "MiB", kClusterSection,
        "Memory for recent log entries. A member that is further behind is served from disk."},
    Row{"QUEEN_RAFT_PROMOTE_MAX_LAG", Kind::integer, "1000", 1, kMax, "entries", kClusterSection,
        "How far a learner may be behind and still be promoted without force."},
    Row{"QUEEN_RAFT_CLUSTER_VERSION_MS", Kind::integer, "1000", 0, 3'600'000, "ms", kClusterSection,
        "How often the leader raises the data version to the highest that every member can read. This cannot "
        "be undone. 0 = never."},
    Row{"QUEEN_RAFT_MAX_CLOCK_SKEW_MS", Kind::integer, "500", 1, 3'600'000, "ms", kClusterSection,
        "Largest expected difference between the clocks of two nodes."},
    Row{"QUEEN_RAFT_READY_LAG_MS", Kind::integer, "2000", 0, 86'400'000, "ms", kClusterSection,
        "/health reports 503 on a node that is behind by more than both this and "
        "QUEEN_RAFT_READY_LAG_ENTRIES."},
    Row{"QUEEN_RAFT_READY_LAG_ENTRIES", Kind::integer, "1000", 1, kMax, "entries", kClusterSection,
        "See QUEEN_RAFT_READY_LAG_MS."},
    Row{"QUEEN_RAFT_READY_QUORUM_MS", Kind::integer, "5000", 0, 86'400'000, "ms", kClusterSection,
        "/health reports 503 once no leader has heard from a majority for this long. 0 = not checked."},
    Row{"QUEEN_EPHEMERAL_MEMBER_TTL_MS", Kind::integer, "4000", 200, 3'600'000, "ms", kClusterSection,
        "A node that has not responded for this long no longer owns partitions of in-memory queues."},
    Row{"QUEEN_RAFT_PIPELINE", Kind::integer, "8", 1, 1024, "entries", kPlanner,
        "Maximum log entries that are planned but not yet applied."},
    Row{"QUEEN_RAFT_BATCH_MAX_CMDS", Kind::integer, "4096", 1, 1 << 20, "commands", kPlanner,
        "Maximum commands per planning cycle."},
    Row{"QUEEN_RAFT_BATCH_MAX_BYTES", Kind::integer, "4194304", 1, 1LL << 30, "bytes", kPlanner,
        "Maximum estimated bytes per planning cycle."},
    Row{"QUEEN_GROUPS_PER_QUEUE_MAX", Kind::integer, "1000", 1, 1 << 20, "groups", kPlanner,
        "Maximum consumer groups of a queue. Each push updates a row for every one of them."},
    Row{"QUEEN_RAFT_ENTRY_MAX_BYTES", Kind::integer, "100663296", 1, 100'663'296, "bytes", kPlanner,
        "Maximum bytes that one push may write to one partition."},
    Row{"QUEEN_RAFT_COMMAND_QUEUE_DEPTH", Kind::integer, "16384", 1, 1 << 24, "commands", kPlanner,
        "Maximum commands queued for planning. Further requests wait until their deadline; above twice this "
        "number they get 429."},
    Row{"QUEEN_RAFT_ADMIT_MAX_MB", Kind::integer, "128", 0, 1 << 20, "MiB", kPlanner,
        "Memory for writes queued for planning; further writes wait. 0 = unlimited. If unset, it holds at "
        "least QUEEN_RAFT_PIPELINE + 2 batches."},
    Row{"QUEEN_RAFT_ADMIT_HOLD_MS", Kind::integer, "15000", 0, 60'000, "ms", kPlanner,
        "How long a write waits for admission, with 25% jitter, before it gets 429."},
    Row{"QUEEN_RAFT_CLOCK", Kind::text, "monotonic", 0, 0, "", kPlanner,
        "Source of log timestamps. With wall they follow the wall clock; with any other value they keep "
        "advancing in real time when it jumps."},
    Row{"QUEEN_RAFT_DURABLE_EVERY_MS", Kind::integer, "1000", 1, 3'600'000, "ms", kStore,
        "Interval between store checkpoints. Bounds log replay after a restart. After a slow checkpoint the "
        "next one waits four times its duration, up to ten intervals."},
    Row{"QUEEN_RAFT_DURABLE_EVERY_BYTES", Kind::integer, "268435456", 1, kMax, "bytes", kStore,
        "Take a checkpoint early after this many log bytes."},
    Row{"QUEEN_BACKUP_IDLE_MS", Kind::integer, "120000", 100, 86'400'000, "ms", kStore,
        "A backup that its client does not read for this long is abandoned, and its disk space is freed."},
    Row{"QUEEN_RAFT_MAP_BYTES", Kind::integer, "0", 0, kMax, "bytes", kStore,
        "Initial size of the checkpoint file's memory map, which grows as needed. 0 = 64 GiB."},
    Row{"QUEEN_STORE_VERIFY", Kind::boolean, "false", 0, 0, "", kStore,
        "Run an extra verification of all store rows at startup and log a report."},
    Row{"QUEEN_STORE_VERIFY_READS", Kind::boolean, "false", 0, 0, "", kStore,
        "Verify the checksum on every row read. A mismatch aborts the process."},
    Row{"QUEEN_STORE_SCRUB_EVERY_S", Kind::integer, "21600", 0, 31'536'000, "s", kStore,
        "Interval between scrubs of all rows in the checkpoint file and in memory. 0 = off."},
    Row{"QUEEN_STORE_SCRUB_ROWS_PER_S", Kind::integer, "2000", 1, 1'000'000, "rows", kStore,
        "Rows verified per second during a scrub."},
    Row{"QUEEN_RAFT_DISK_HIGH_PCT", Kind::percent, "85", 0, 0, "%", kStore,
        "Disk usage at which writes that need space are rejected with 507."},
    Row{"QUEEN_RAFT_DISK_CHECK_MS", Kind::integer, "100", 10, 60'000, "ms", kStore,
        "Interval between checks of disk and memory usage."},
    Row{"QUEEN_RAFT_DISK_LOW_PCT", Kind::percent, "80", 0, 0, "%", kStore,
        "Disk usage below which writes are accepted again."},
    Row{"QUEEN_MEMORY_LIMIT_MB", Kind::integer, "0", 0, 1LL << 30, "MiB", kStore,
        "Memory that the process may use. 0 = the limit of its cgroup, or else the machine's memory. Under a "
        "small limit, the memory budgets that are not set shrink to fit it."},
    Row{"QUEEN_MEMORY_HIGH_PCT", Kind::percent, "85", 0, 0, "%", kStore,
        "Anonymous memory, as a share of the limit, at which writes that add data are rejected with 503."},
    Row{"QUEEN_MEMORY_LOW_PCT", Kind::percent, "75", 0, 0, "%", kStore,
        "Anonymous memory, as a share of the limit, below which writes are accepted again."},
    Row{"QUEEN_TENANT_MEMORY_MB", Kind::integer, "0", 0, 1LL << 30, "MiB", kStore,
        "Memory for the rows of each tenant but the default one, above which its new data is rejected with "
        "403. 0 = an eighth of the memory limit, and at least 4."},
    Row{"QUEEN_DEDUP_MEMORY_MB", Kind::integer, "0", 0, 1LL << 30, "MiB", kStore,
        "Memory for deduplication. Older transaction ids are looked up on disk. 0 = 384, or a quarter of the "
        "memory limit if that is less."},
    Row{"QUEEN_RAFT_SEGMENT_BYTES", Kind::integer, "67108864", 33, 1LL << 40, "bytes", kLogs,
        "Size at which a log file is sealed and a new one is started."},
    Row{"QUEEN_RAFT_QLOG_ZSTD_LEVEL", Kind::integer, "1", 0, 19, "", kLogs,
        "zstd level of message payloads in the log; 0 stores them raw."},
    Row{"QUEEN_QLOG_SHARDS", Kind::integer, "0", 0, 4096, "logs", kLogs,
        "Number of logs shared by all queues; 0 = one log per queue. Fixed when the data directory is "
        "created."},
    Row{"QUEEN_QLOG_LANES", Kind::integer, "1", 1, 64, "logs", kLogs,
        "Number of logs over which a queue's partitions are spread; not with QUEEN_QLOG_SHARDS. Fixed when "
        "the data directory is created."},
    Row{"QUEEN_QLOG_ENTRY_LAYOUT", Kind::choice, "stub", 0, 0, "", kLogs,
        "How an entry that spans logs is stored. stub: in full in one log, with stubs in the others. "
        "copies: in full in every log.",
        "stub,copies"},
    Row{"QUEEN_QLOG_FSYNC_THREADS", Kind::integer, "32", 1, 1024, "threads", kLogs,
        "Threads that fsync logs in parallel during a group commit."},
    Row{"QUEEN_QLOG_PRECREATE", Kind::on_switch, "on", 0, 0, "", kLogs,
        "Create the next log file before the active one is full."},
    Row{"QUEEN_RAFT_QLOG_PREALLOC_KB", Kind::integer, "1024", 0, 1 << 20, "KiB", kLogs,
        "Space zero-filled ahead in a busy log, so that fsync need not update the file size. 0 = off."},
    Row{"QUEEN_RAFT_QLOG_PREALLOC_MIN_SYNCS", Kind::integer, "64", 0, 1 << 30, "syncs", kLogs,
        "Number of fsyncs before a log starts preallocating. 0 = immediately."},
    Row{"QUEEN_RAFT_QLOG_FD_CACHE", Kind::integer, "256", 0, 1 << 20, "files", kLogs,
        "Log files kept open for reading; 0 = none."},
    Row{"QUEEN_QLOG_SEAL_AGE_S", Kind::integer, "600", 0, 1 << 30, "s", kLogs,
        "Seal a log file when its oldest data reaches this age, so that it can be reclaimed. 0 = never seal "
        "by age."},
    Row{"QUEEN_QLOG_RECLAIM", Kind::on_switch, "on", 0, 0, "", kLogs,
        "Reclaim the disk space of deleted messages. Disable only for benchmarking."},
    Row{"QUEEN_QLOG_COMPACT_MIN_DEAD_PCT", Kind::percent, "", 0, 0, "%", kLogs,
        "Percentage of deleted message bytes at which a sealed file is compacted. If unset: any amount in a "
        "per-queue log, 50 in a shared log."},
    Row{"QUEEN_QLOG_DROP_BEHIND_MB", Kind::integer, "0", 0, 1 << 20, "MiB", kLogs,
        "Evict synced data this far behind a log's tail from the page cache. 0 = never."},
    Row{"QUEEN_QLOG_SCRUB_MB_PER_S", Kind::integer, "8", 0, 1 << 20, "MiB/s", kLogs,
        "Rate at which sealed log files are verified in the background. 0 = off."},
    Row{"QUEEN_QLOG_DIRX", Kind::on_switch, "on", 0, 0, "", kLogs,
        "Maintain directory indexes over sealed log files to speed up reads of old offsets."},
    Row{"RETENTION_INTERVAL", Kind::integer, "5000", 1, 86'400'000, "ms", kRetention,
        "Minimum interval between the starts of retention scans."},
    Row{"RETENTION_BATCH_SIZE", Kind::integer, "1000", 1, 100'000, "appends", kRetention,
        "Maximum appends processed per partition and step. The rest are checked again after 40 ms."},
    Row{"QUEEN_RAFT_RETENTION_SCAN_PER_S", Kind::integer, "50000", 1, 1'000'000'000, "partitions", kRetention,
        "Partitions checked per second by the retention scan."},
    Row{"QUEEN_RAFT_TXN_WINDOW_MIN_S", Kind::integer, "900", 1, 1'000'000'000, "s", kRetention,
        "Minimum time for which transaction ids are kept, regardless of queue settings."},
    Row{"QUEEN_RAFT_ROWS_WINDOW", Kind::on_switch, "on", 0, 0, "", kRetention,
        "Evict a message's row from memory after the deduplication window. If off, the row is kept as long "
        "as the message, regardless of QUEEN_DEDUP_MEMORY_MB."},
    Row{"PARTITION_CLEANUP_DAYS", Kind::integer, "30", 1, 36'500, "days", kRetention,
        "Delete an empty partition after this long without a write."},
    Row{"QUEEN_PARTITION_CLEANUP_ENABLED", Kind::on_switch, "on", 0, 0, "", kRetention,
        "Delete idle, empty partitions."},
    Row{"QUEEN_RAFT_KV_SWEEP_MS", Kind::integer, "1000", 1, 3'600'000, "ms", kState,
        "How often expired keys are removed."},
    Row{"QUEEN_RAFT_KV_SWEEP_LIMIT", Kind::integer, "512", 1, 4096, "rows", kState,
        "Maximum expired keys removed per step."},
    Row{"QUEEN_RAFT_TRACE_RETENTION_S", Kind::integer, "604800", 1, 1'000'000'000, "s", kState,
        "Age at which traces are dropped."},
    Row{"QUEEN_RAFT_TRACE_TRIM_LIMIT", Kind::integer, "512", 1, 4096, "traces", kState,
        "Maximum traces removed per step."},
    Row{"QUEEN_KV_MAX_VALUE_BYTES", Kind::integer, "65536", 1, 64LL << 20, "bytes", kState,
        "Maximum size of a value."},
    Row{"QUEEN_KV_MAX_OPS_PER_CALL", Kind::integer, "256", 1, 256, "operations", kState,
        "Maximum operations per KV request."},
    Row{"QUEEN_KV_MAX_KEYS_PER_CALL", Kind::integer, "1024", 1, 4096, "keys", kState,
        "Maximum keys that one KV request may name or list."},
    Row{"QUEEN_RAFT_TIMER_TICK_MS", Kind::integer, "50", 0, 3'600'000, "ms", kTimers,
        "Interval between checks for due timers. 0 = timers never fire."},
    Row{"QUEEN_RAFT_TIMER_FIRE_BATCH", Kind::integer, "256", 1, 4096, "timers", kTimers,
        "Maximum timers fired per step. Steps repeat while timers are due."},
    Row{"QUEEN_RAFT_TIMER_FIRE_MAX_BYTES", Kind::integer, "4194304", 1, 100'663'296, "bytes", kTimers,
        "Maximum message bytes per step. At least one timer always fires."},
    Row{"QUEEN_SWEEPER_BACKOFF_MIN_MS", Kind::integer, "1000", 1, 86'400'000, "ms", kTimers,
        "Initial retry delay for a timer that failed to fire. Doubles after each failure."},
    Row{"QUEEN_SWEEPER_BACKOFF_MAX_MS", Kind::integer, "60000", 1, 86'400'000, "ms", kTimers,
        "Maximum retry delay for a timer that failed to fire."},
    Row{"QUEEN_SWEEPER_TRANSIENT_BACKOFF_MS", Kind::integer, "1000", 1, 3'600'000, "ms", kTimers,
        "Retry delay after a transient error such as a full disk, which does not count as an attempt."},
    Row{"QUEEN_SWEEPER_MAX_ATTEMPTS", Kind::integer, "5", 1, 1'000'000, "attempts", kTimers,
        "Failed attempts after which a timer is dead-lettered."},
    Row{"QUEEN_TIMERS_MAX_HORIZON_S", Kind::integer, "7776000", 0, 10'000'000'000, "s", kTimers,
        "How far in the future a timer may be scheduled."},
    Row{"QUEEN_TIMERS_MAX_OPS_PER_CALL", Kind::integer, "256", 1, 4096, "operations", kTimers,
        "Maximum operations per timer request."},
    Row{"QUEEN_TIMERS_MAX_PAYLOAD_BYTES", Kind::integer, "1048576", 1, 64LL << 20, "bytes", kTimers,
        "Maximum size of a timer payload after base64 decoding."},
    Row{"QUEEN_KV_REQUIRE_GRANT", Kind::boolean, "", 0, 0, "", kState,
        "Reject tenants without a KV grant with 403. Defaults to QUEEN_TENANCY_HEADER."},
    Row{"QUEEN_KV_READ_RATE", Kind::integer, "200", 1, 1'000'000'000, "calls/s", kState,
        "KV read rate limit per tenant and node; excess requests get 429. The default tenant is limited "
        "only if this or the burst is set."},
    Row{"QUEEN_KV_READ_BURST", Kind::integer, "400", 1, 1'000'000'000, "calls", kState,
        "Burst size for QUEEN_KV_READ_RATE."},
    Row{"QUEEN_KV_WRITE_RATE", Kind::integer, "100", 1, 1'000'000'000, "calls/s", kState,
        "Rate limit for KV writes and timer scheduling per tenant and node; excess requests get 429. The "
        "default tenant is limited only if this or the burst is set."},
    Row{"QUEEN_KV_WRITE_BURST", Kind::integer, "200", 1, 1'000'000'000, "calls", kState,
        "Burst size for QUEEN_KV_WRITE_RATE."},
    Row{"QUEEN_KV_MAX_TENANTS", Kind::integer, "10000", 1, 1'000'000'000, "tenants", kState,
        "Maximum tenants tracked by the rate limiter. Additional tenants get 503."},
    Row{"QUEEN_KV_QUOTA_RELEASE_PERCENT", Kind::integer, "90", 1, 99, "%", kState,
        "A tenant that reached its KV quota is unblocked below this percentage of it."},
    Row{"QUEEN_KV_QUOTA_HOT_PERCENT", Kind::integer, "80", 1, 100, "%", kState,
        "Percentage of its quota above which a tenant's usage is measured more often."},
    Row{"QUEEN_EPHEMERAL_MAX_BYTES", Kind::integer, "268435456", 1, kMax, "bytes", kEphemeral,
        "Memory limit for all in-memory queues on this node. Pushes beyond it get 503."},
    Row{"QUEEN_EPHEMERAL_QUEUE_MAX_BYTES", Kind::integer, "16777216", 1, kMax, "bytes", kEphemeral,
        "Default and maximum configurable payload bytes per in-memory queue."},
    Row{"QUEEN_EPHEMERAL_QUEUE_MAX_LENGTH", Kind::integer, "10000", 1, 1'000'000'000, "messages", kEphemeral,
        "Default and maximum configurable number of messages per in-memory queue."},
    Row{"QUEEN_EPHEMERAL_LEASE_S", Kind::integer, "30", 1, 86400, "s", kEphemeral,
        "Default lease duration for in-memory queues."},
    Row{"QUEEN_EPHEMERAL_RETRY_LIMIT", Kind::integer, "5", 1, 1000, "attempts", kEphemeral,
        "Failed attempts after which an in-memory message is dropped for a group."},
    Row{"QUEEN_EPHEMERAL_IMPLICIT_IDLE_S", Kind::integer, "300", 0, 1'000'000'000, "s", kEphemeral,
        "Delete an undeclared in-memory queue after it is empty and idle this long. 0 = never."},
    Row{"QUEEN_EPHEMERAL_REQUIRE_GRANT", Kind::boolean, "", 0, 0, "", kEphemeral,
        "Reject tenants without an in-memory queue grant with 403. Defaults to QUEEN_TENANCY_HEADER."},
    Row{"QUEEN_EPHEMERAL_RATE", Kind::integer, "5000", 1, 1'000'000'000, "messages/s", kEphemeral,
        "Push rate limit for in-memory queues per tenant and node; excess requests get 429. The default "
        "tenant is limited only if this or the burst is set."},
    Row{"QUEEN_EPHEMERAL_BURST", Kind::integer, "10000", 1, 1'000'000'000, "messages", kEphemeral,
        "Burst size for QUEEN_EPHEMERAL_RATE."},
    Row{"JWT_ENABLED", Kind::boolean, "false", 0, 0, "", kTokens,
        "Require a JSON Web Token on the broker's port. Needs JWT_SECRET, JWT_PUBLIC_KEY or JWT_JWKS_URL."},
    Row{"JWT_ALGORITHM", Kind::text, "HS256", 0, 0, "", kTokens,
        "Accepted signature algorithm: HS256, HS384, HS512, RS256 (which includes the next two), RS384, "
        "RS512, EdDSA, or auto for all that have a key."},
    Row{"JWT_SECRET", Kind::text, "", 0, 0, "", kTokens,
        "Secret of the HS algorithms. Use at least 32 random bytes.", "", true},
    Row{"JWT_PUBLIC_KEY", Kind::text, "", 0, 0, "", kTokens,
        "PEM text of an RSA (2,048 to 8,192 bits) or Ed25519 public key. It is tried before the JWKS.", "",
        true},
    Row{"JWT_JWKS_URL", Kind::text, "", 0, 0, "", kTokens,
        "URL of a JWK Set with RSA or Ed25519 keys. A token with an unknown kid causes a fetch, at most once "
        "in 5 s."},
    Row{"JWT_JWKS_REFRESH_INTERVAL", Kind::integer, "3600", 1, 2'592'000, "s", kTokens,
        "Interval between fetches of the JWK Set. A key that was removed from it is accepted this long."},
    Row{"JWT_JWKS_TIMEOUT_MS", Kind::integer, "5000", 1, 60'000, "ms", kTokens,
        "Timeout for a fetch of the JWK Set."},
    Row{"JWT_ISSUER", Kind::text, "", 0, 0, "", kTokens, "If set, the iss claim must equal it."},
    Row{"JWT_AUDIENCE", Kind::text, "", 0, 0, "", kTokens, "If set, the aud claim must equal or contain it."},
    Row{"JWT_CLOCK_SKEW", Kind::integer, "30", 0, 86'400, "s", kTokens,
        "Tolerance for the exp, nbf and iat claims."},
    Row{"JWT_SKIP_PATHS", Kind::text, "/health,/metrics/prometheus,/metrics,/", 0, 0, "", kTokens,
        "Comma-separated paths that need no token. An item that ends in a slash, other than /, includes all "
        "paths below it. /health never needs a token."},
    Row{"JWT_ROLES_CLAIM", Kind::text, "role", 0, 0, "", kTokens, "Claim that holds one role."},
    Row{"JWT_ROLES_ARRAY_CLAIM", Kind::text, "roles", 0, 0, "", kTokens, "Claim that holds a list of roles."},
    Row{"JWT_ROLE_ADMIN", Kind::text, "admin", 0, 0, "", kTokens,
        "Name of the role that may call every route."},
    Row{"JWT_ROLE_READ_WRITE", Kind::text, "read-write", 0, 0, "", kTokens,
        "Name of the role that may call every route except the admin routes."},
    Row{"JWT_ROLE_READ_ONLY", Kind::text, "read-only", 0, 0, "", kTokens,
        "Name of the role that may only read. A pop is not a read."},
    Row{"JWT_ROLE_WRITE_ONLY", Kind::text, "write-only", 0, 0, "", kTokens,
        "Name of the role that may only push messages and schedule timers."},
    Row{"JWT_TENANT_CLAIM", Kind::text, "", 0, 0, "", kTokens,
        "If set, every token needs this claim. A UUID confines the token to that tenant and excludes it from "
        "node-wide routes; * does not confine it."},
    Row{"QUEEN_TLS_CERT", Kind::text, "", 0, 0, "", kSecurity,
        "PEM file with the certificate chain of the HTTP listeners, which then serve only HTTPS. Both files "
        "are read again when they change."},
    Row{"QUEEN_TLS_KEY", Kind::text, "", 0, 0, "", kSecurity,
        "PEM file with the private key of that certificate."},
    Row{"QUEEN_ALLOWED_ORIGINS", Kind::text, "", 0, 0, "", kSecurity,
        "Comma-separated origins, such as https://app.example, whose web pages may call the API. Other "
        "cross-site requests get 403."},
    Row{"QUEEN_ALLOWED_HOSTS", Kind::text, "", 0, 0, "", kSecurity,
        "Comma-separated host names, each exact or like *.example.com. If set, a request must name one of "
        "them, an IP address or localhost."},
    Row{"QUEEN_ENCRYPTION_KEY", Kind::custom, "", 0, 0, "", kSecurity,
        "Key that encrypts the payloads of queues with encryptionEnabled. Every node needs it. If unset, "
        "those "
        "queues reject messages. A malformed key prevents startup.",
        "64 hex digits", true},
    Row{"QUEEN_ENCRYPTION_OLD_KEYS", Kind::custom, "", 0, 0, "", kSecurity,
        "Keys that only decrypt, for key rotation. Requires QUEEN_ENCRYPTION_KEY.",
        "up to 8 keys separated by commas", true},
    Row{"METRICS_FLUSH_MS", Kind::integer, "60000", 0, 3'600'000, "ms", kMetrics,
        "Interval at which metrics are aggregated and stored. Values below 1000 use the default."},
    Row{"QUEEN_DASH_NODE_RETENTION_H", Kind::integer, "168", 1, 87'600, "h", kMetrics,
        "Retention period for node metrics."},
    Row{"QUEEN_DASH_QUEUE_RETENTION_H", Kind::integer, "24", 1, 87'600, "h", kMetrics,
        "Retention period for queue metrics."},
    Row{"QUEEN_DASH_MAX_QUEUE_ROWS", Kind::integer, "500000", 1, 1'000'000'000, "rows", kMetrics,
        "Maximum queue metric rows, one per active queue and interval. The oldest are dropped first."},
    Row{"QUEEN_METRICS_SERIES_MAX", Kind::integer, "1000", 0, 100'000, "series", kMetrics,
        "Maximum Prometheus series per metric of queues, groups or streams. The smallest are combined."},
    Row{"QUEEN_TEST_FAULTS", Kind::text, "", 0, 0, "", kTests,
        "Crash points, as point[:n],... The process kills itself the n-th time it reaches one."},
    Row{"QUEEN_TEST_FAILING_PARTITION", Kind::text, "", 0, 0, "", kTests,
        "An entry that creates a partition of this name cannot be applied."},
    Row{"QUEEN_TEST_FSYNC_DELAY_MS", Kind::integer, "0", 0, 60'000, "ms", kTests,
        "Delay added to every log fsync."},
};

}  // namespace

std::span<const Row> engine_rows() {
  return kRows;
}

}  // namespace queen::config
