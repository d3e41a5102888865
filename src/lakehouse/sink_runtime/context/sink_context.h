// Node, sink and queue state shared by tasks. It is used on the sink's executor and outlives the tasks.
#pragma once

#include <fmt/format.h>

#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/async/fair_pool.h"
#include "base/async/job.h"
#include "base/async/semaphore.h"
#include "base/log.h"
#include "base/text.h"
#include "s3/http_client.h"
#include "sink_format/decoding/tenant_schemas.h"
#include "sink_runtime/config/settings.h"
#include "sink_runtime/context/memory_budget.h"
#include "sink_runtime/io/backoff.h"
#include "sink_runtime/io/calls.h"
#include "sink_runtime/monitoring/metrics.h"
#include "sink_runtime/monitoring/status.h"
#include "sink_runtime/ownership/lease.h"
#include "sink_runtime/ownership/lease_renewer.h"
#include "sink_runtime/ownership/queue_assignment.h"

namespace queen::sink {

// How many windows (batches of records) the sinks of a node may encode and upload at once. The encoded
// objects are not charged to the memory budget.
inline constexpr int kNodeWindowSlots = 4;
// How many uploads one sink may run at once: one fewer than the node allows, so that a sink whose bucket
// hangs cannot block the uploads of other tenants.
inline constexpr int kSinkWindowSlots = kNodeWindowSlots - 1;
// How many small uploads one sink may run beside those. Their time is that of the bucket's round trips, so
// many quiet queues would otherwise wait for each other.
inline constexpr int kSmallWindowSlots = 128;
inline constexpr std::int64_t kLogIntervalUs = 5 * kSecondUs;

// The memory budget, concurrency limits and metrics that all sinks of a node share.
struct SinkNode {
  SinkNode(Executor& executor, const NodeSettings& settings, Pacer* of_node = nullptr)
      : memory(settings.memory_bytes),
        own_pacer(executor.clock()),
        pacer(of_node != nullptr ? *of_node : own_pacer),
        windows(executor, kNodeWindowSlots),
        reads(executor, settings.fetch_concurrency) {}
  MemoryBudget memory;
  Pacer own_pacer;
  Pacer& pacer;
  Job* job = nullptr;  // the entry for table maintenance in the node's list of jobs; may be null
  ClaimOrder claims;
  AsyncSemaphore windows;
  AsyncSemaphore reads;  // limits concurrent reads of the log, whose buffers the memory budget does not count
  MetricRegistry metrics;
  std::map<Executor*, FairPool> builder_turns;
};

// Permission to hold one encoded data object in memory without charging it to the memory budget.
struct WindowSlot {
  AsyncSemaphore::Permit sink, node;
  bool reserved = false;  // it is the sink's own and not one of the node's, so the object is charged
};
enum class UploadSize : std::uint8_t { small, any };

using RecoveryPermit = std::optional<AsyncSemaphore::Permit>;

// The settings, clients and limits that all queues of one tenant's sink share.
struct SinkContext {
  const UnitSettings& unit;
  const NodeSettings& node;
  std::string tenant;
  std::string version;
  Executor& executor;
  std::vector<Executor*> builders;  // threads that encode data objects; at least one
  Random& random;
  Logger log;
  BrokerCalls& calls;
  StoreCalls& store;
  s3::HttpClient* glue = nullptr;  // client for AWS Glue; null if no Glue database is configured
  SinkNode& shared;
  StatusBoard& board;
  // Called at the QUEEN_S3_CRASH_AT point. Aborts the process, but may return in tests.
  std::function<void(CrashPoint)> crash;
  ClaimOrder claims;  // counts the queues of this sink that this node holds or is claiming
  Rebalancer rebalancer;
  std::size_t nodes = 1;   // number of nodes that run this sink
  std::size_t queues = 0;  // number of queues that the sink copies, without those known not to exist
  LogRateLimiter limit;
  LeaseRenewer renewer{calls, node.queue_lease_ttl_us(), log};
  Timeouts timeouts{executor};
  // Set while the broker reports its changes, so that queues may sleep (mirror/run/idle_wait.h).
  std::optional<QuietTime> quiet = {};
  std::size_t polling_queues = 0;  // those that are idle, but not asleep
  std::size_t next_builder = 0;
  std::uint64_t unknown_losses_written = 0;
  // This node cannot reach the bucket and another can, so it must give up its queues; see BucketMonitor.
  bool yielding = false;
  // Limits this sink's concurrent uploads. Acquire it before one of the node's upload slots.
  AsyncSemaphore windows{executor, kSinkWindowSlots};
  // An upload slot of this sink's own, used when the node has no free slot, so that a sink never waits for
  // another tenant's bucket.
  AsyncSemaphore reserved_window{executor, 1};
  AsyncSemaphore small_windows{executor, kSmallWindowSlots};
  // Limits concurrent updates of AWS Glue to the number that its HTTP client runs at once.
  AsyncSemaphore glue_attempts{executor, 4};
  // Limits how many queues at once hold lists of files in memory to add earlier windows to their Iceberg
  // tables.
  AsyncSemaphore adoptions{executor, 4};
  AsyncSemaphore maintenance{executor, 1};  // lets only one queue at a time maintain its table
  // Lets only one queue at a time hold recovery data from a tenant's bucket; see acquire_recovery_permit().
  AsyncSemaphore recoveries{executor, 1};
  std::uint64_t checkpoint_bytes = 0;  // memory for offsets loaded from checkpoints, summed over the queues
  std::uint64_t unswept_latest_bytes = 0;  // of the objects that refreshes of latest tables have replaced
  std::int64_t started_at_us = executor.clock().wall_us();
  // The tenant's Avro, Protobuf and JSON schemas, shared with the readers of its lake. It has a registry
  // client if the sink's settings name a schema registry.
  std::shared_ptr<TenantSchemas> schemas = std::make_shared<TenantSchemas>(executor.clock());
  // Lets one task at a time store a schema in the KV store, because concurrent writes would only conflict.
  AsyncSemaphore schema_writes{executor, 1};
  // Schema ids that are not fetched from the registry again for now, each with the reason why it is unusable.
  std::map<schema::SchemaId, std::string> unusable_schemas = {};
  std::int64_t unusable_schemas_until_us = 0;  // monotonic time at which `unusable_schemas` is cleared

  // Runs `work`, whose time grows with the number of `partitions`. If they are many it runs on an encoding
  // thread, because the sink's executor also refreshes every lease and must not be held up.
  Task<void> run_for_partitions(std::size_t partitions, std::function<void()> work);
  Task<WindowSlot> acquire_window_slot(UploadSize size = UploadSize::any);
  // Waits until no other queue of this sink holds manifests or offsets from the bucket in memory, so that a
  // tenant cannot multiply that memory by its number of queues. If the bucket is the operator's, and so
  // trusted, returns an empty permit at once. Acquire the permit before an upload slot, and do not wait for
  // the memory budget while holding it.
  Task<RecoveryPermit> acquire_recovery_permit();
  // Shows a report of possibly lost records, just written to the KV row `key`, in the sink's status at once,
  // without waiting for the next poll of those rows.
  void unknown_loss_stored(const std::string& key, const UnknownLoss& loss) {
    board.add_unknown_loss(key, loss);
    ++unknown_losses_written;
  }
  std::size_t share() const { return fair_share(queues, nodes); }
  // co_await builder_turn() continues on one of the encoding threads, whose time is shared fairly among
  // tenants.
  auto builder_turn() {
    Executor* const builder = builders[next_builder++ % builders.size()];
    return shared.builder_turns.try_emplace(builder, *builder).first->second.turn(tenant);
  }
};

// Why the sink stopped working on a queue whose lease this node held.
struct RunStop {
  QueueState state = QueueState::failed;
  std::string why;
  // Set if the cause is that the commits in the bucket are ahead of or behind the broker's record of them. An
  // operator can resolve that with `queenctl lake continue`.
  bool continuable = false;
  bool idle = false;  // the queue does not exist, and its files in the bucket need no work now
  // Set if the queue must wait for the schema registry, with the ids to wait for; see choose_decoder().
  std::optional<std::vector<schema::SchemaId>> awaited_schemas = {};
  // Set if a window waits for the successors among these columns; see TableUpkeep::repair_columns().
  std::optional<lake::Columns> awaited_columns = {};
};

// The result of a step of the work on a queue. In table maintenance, an error with the state `failed` ends
// only the job, not the copying of the queue: the status shows the reason, and the job is tried again later.
template <class T>
struct [[nodiscard]] JobResult : std::expected<T, RunStop> {
  using std::expected<T, RunStop>::expected;
  JobResult(RunStop stop)
      : std::expected<T, RunStop>(std::unexpect, std::move(stop)) {}  // NOLINT: implicit by design
};

// When a queue's table is next maintained on this node, and where that work resumes. It is kept only in
// memory; losing it only repeats reads.
struct MaintenanceSchedule {
  // Monotonic times of the next periodic maintenance, and of the next check for an operator's request.
  std::int64_t pass_at_us = 0, poll_at_us = 0;
  // The last commit before the last pass that looked for work, or else the first that this node has seen.
  std::uint64_t passed_k = 0;
  // The version of the KV row with the operator's requests for the table, as last read, and whether the lake
  // then had all records from before that row was written. A change in either starts maintenance.
  std::pair<std::uint64_t, bool> policy = {};
  bool knows_requests = false;        // no such row has been written since they were last read
  std::uint64_t columns_version = 0;  // likewise, of the row with the operator's declarations
  std::int64_t merged_before = 0;     // log time before which the table's files need no more merging
  // A hash of the table's columns and options. If it changes, old files are considered for merging again.
  std::uint32_t columns_hash = 0;
  int filled_revision = 0;  // the last revision of the columns for which no file was found to be out of date
  int purged_before = 0;    // the last Columns::purge_before that has left nothing to do
  std::uint64_t files_checked = 0;
  std::int64_t surveyed_request = 0;  // the last request for compaction for which the files were surveyed
  // Monotonic time since which the copying task has been unable to fetch some schemas from a schema registry
  // that does answer for others.
  std::optional<std::int64_t> schema_refused_since_us = {};
  std::size_t next_job = 0;
  // If the queue is deleted and its table needs no maintenance for now, the number of its last commit;
  // otherwise 0.
  std::uint64_t idle_k = 0;
  // The id of the Iceberg snapshot by which garbage collection judges files to be unreferenced, or 0 while
  // AWS Glue may still point readers to an older snapshot, which may need those files.
  std::uint64_t glue_marked_k = 0;
  std::int64_t glue_reached_at = 0;  // log time at which `glue_marked_k` last changed
  // Whether the sink's list of live files must be rebuilt from the Iceberg table, which has more files,
  // before records can be erased from all of them.
  enum class Rebuild : std::uint8_t { no, due, failed } rebuild = Rebuild::no;
};

// What the keeper of a queue's table of latest rows (latest/keeper.h) and the queue's other tasks tell each
// other. The initial values are those that are safe while nothing is known.
struct LatestProgress {
  std::int64_t needs_history_from = 0;  // log time; the history table should keep the later records
  // No object of the latest table has a row of the erasures up to this index of the log.
  std::uint64_t erased_index = 0;
  // What it knows of those erasures that the history table may not, by erasure_id().
  struct Finding {
    std::uint64_t rows = 0;
    bool key_remains = false;
  };
  std::map<std::uint64_t, Finding> findings = {};
  bool is_busy = true;  // it has work left, even if the queue is deleted
  // The location of its committed metadata, or empty if it has none; and the same as Glue was last seen to
  // have it.
  std::optional<std::string> table = {}, table_in_glue = {};
};

// The state that a sink keeps for one queue on this node.
struct QueueContext {
  QueueContext(SinkContext& parent, std::string name)
      : sink(parent),
        queue(std::move(name)),
        path{.prefix = parent.unit.prefix, .tenant = parent.tenant, .queue = queue},
        log(parent.log.with_field({"queue", queue})),
        memory_key(percent_encode_name(parent.tenant) + "/" + percent_encode_name(queue)),
        interrupt(parent.executor) {}

  SinkContext& sink;
  std::string queue;
  LakePath path;
  // Where an interrupted upload is repeated. It differs from `path` if the key prefix has changed since.
  LakePath redo_path = path;
  Logger log;  // adds the queue name to every line
  std::string memory_key;
  Interrupt interrupt;
  QueueRow row;
  // Set once the sink has checked whether the setting QUEEN_S3_ALIGN still matches the hourly or daily
  // folders in the bucket, so that it warns only once.
  bool alignment_checked = false;
  std::string logged_columns_warning;  // the last one, which is not logged again
  // Counts the queue towards this node's share of the sink's queues, from the claim of its lease until the
  // release.
  ClaimOrder::Ticket sink_ticket;
  bool absent = false;  // the queue does not exist, so it is ignored when queues are shared among nodes
  // The commit number whose manifest the queue's last recovery looked for in the bucket and, as expected, did
  // not find. It saves repeating that check for a queue that does not exist.
  std::uint64_t absent_manifest_k = 0;
  // Records that were skipped as older than the sink's start, in earlier, deleted queues of this name.
  std::uint64_t skipped_before = 0;
  // Memory for offsets that were loaded from a checkpoint, of partitions that have not yet been seen in the
  // log.
  std::uint64_t checkpoint_bytes = 0;
  // A checkpoint of the sink's read offsets refers to objects that earlier checkpoints wrote. This is the
  // lowest commit number among those that the current one needs; older ones may be deleted.
  std::uint64_t parts_from_k = 0;
  // The Iceberg metadata file that the sink last named in version-hint.text, the object in which readers look
  // up the table's current version.
  std::string hinted_table;
  // The id of the oldest Iceberg snapshot to which AWS Glue may still point the table's readers.
  std::uint64_t glue_k = 0;
  // Monotonic time at which the next window stops waiting for successors; unset until it has begun to.
  std::optional<std::int64_t> columns_deadline_us;
  // The ids of the columns in which windows have had a value since the last pass of maintenance began. Set
  // only while that pass may end an erasure.
  std::optional<std::set<int>> fields_with_values;
  LatestProgress latest;
  bool maintenance_wanted = false;  // makes the next maintenance of the table start at once
  MaintenanceSchedule schedule{.pass_at_us = now_us() + sink.node.maintenance_interval_us};
  // Monotonic time since which maintenance has been unable to fetch some schemas from a schema registry that
  // does answer for others.
  std::optional<std::int64_t> schema_refused_since_us;
  // A queue has two contexts: one for the task that copies its records, and one for table maintenance, which
  // has its own interrupt but no status. In the second this points to the first; in the first it is null.
  QueueContext* mirroring = nullptr;
  // Memory that table maintenance last charged to the budget. A job ends by charging 0.
  std::uint64_t job_bytes = 0;

  std::int64_t now_us() const { return sink.executor.clock().mono_us(); }
  // Runs `work`, which visits all of the queue's partitions, on an encoding thread if they are many.
  Task<void> run_long(std::function<void()> work) {
    return sink.run_for_partitions(row.partitions, std::move(work));
  }
  // Makes the queue's status, `row`, visible to status requests.
  void publish() { sink.board.set_queue(queue, mirroring != nullptr ? mirroring->row : row); }
  void set_state(QueueState state) {
    row.state = state;
    publish();
  }
  void set_absent(bool now);
  // Makes an idle run look at the queue again. Call it before the sink's QuietTime passes the change.
  void wake();
  // Sets the queue's last error. Logs each `event` at most once per 5 s across the sink.
  void record_error(const char* event, const std::string& message);
  // Sets this queue's usage of the node's memory budget.
  void report_memory(std::uint64_t bytes);
  void set_checkpoint_bytes(std::uint64_t bytes);
};

}  // namespace queen::sink
