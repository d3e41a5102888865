// Node, sink and queue state shared by tasks. It is used on the sink's executor and outlives the tasks.
#pragma once

#include <fmt/format.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/async/fair_pool.h"
#include "base/async/job.h"
#include "base/async/semaphore.h"
#include "base/log.h"
#include "base/text.h"
#include "s3/http_client.h"
#include "sink/config/settings.h"
#include "sink/context/memory_budget.h"
#include "sink/decoding/tenant_schemas.h"
#include "sink/io/backoff.h"
#include "sink/io/calls.h"
#include "sink/monitoring/metrics.h"
#include "sink/monitoring/status.h"
#include "sink/ownership/lease.h"
#include "sink/ownership/queue_assignment.h"

namespace queen::sink {

// Shared slots for encoding and uploading windows. Their objects are not charged to the memory budget.
inline constexpr int kNodeWindowSlots = 4;
// The per-sink limit leaves a slot for other tenants when one bucket is unresponsive.
inline constexpr int kSinkWindowSlots = kNodeWindowSlots - 1;
inline constexpr std::int64_t kLogIntervalUs = 5 * kSecondUs;

// Shared by all sinks of a node.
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
  Job* job = nullptr;  // see SinkParts
  ClaimOrder claims;
  AsyncSemaphore windows;
  AsyncSemaphore reads;  // limits in-flight fetches, which are not charged to `memory`
  MetricRegistry metrics;
  std::map<Executor*, FairPool> builder_turns;
};

// Permission to hold an object in memory outside the budget.
struct WindowSlot {
  AsyncSemaphore::Permit sink, node;
  bool reserved = false;  // the node had no free slot
};

using RecoveryPermit = std::optional<AsyncSemaphore::Permit>;

// Shared by all queues of a sink.
struct SinkContext {
  const UnitSettings& unit;
  const NodeSettings& node;
  std::string tenant;
  std::string version;
  Executor& executor;
  std::vector<Executor*> builders;  // object encoders; at least one
  Random& random;
  Logger log;
  BrokerCalls& calls;
  StoreCalls& store;
  s3::HttpClient* glue = nullptr;  // null without a Glue database
  SinkNode& shared;
  StatusBoard& board;
  std::function<void(CrashPoint)> crash;  // aborts the process, but may return in tests
  ClaimOrder claims;                      // covers this sink only
  Rebalancer rebalancer;
  std::size_t nodes = 1;   // nodes that run this sink
  std::size_t queues = 0;  // excludes queues known not to exist
  LogRateLimiter limit;
  std::size_t next_builder = 0;
  std::uint64_t unknown_losses_written = 0;
  bool yielding = false;                               // this node must hold no lease; see BucketMonitor
  AsyncSemaphore windows{executor, kSinkWindowSlots};  // acquired before the node's slot
  // A slot of this sink's own, used when the node has no free slot, so that a sink never waits for another
  // tenant's bucket.
  AsyncSemaphore reserved_window{executor, 1};
  AsyncSemaphore glue_attempts{executor, 4};  // as many as the client runs at once
  // Held while a queue has the files of windows in memory to add them to its table.
  AsyncSemaphore adoptions{executor, 4};
  AsyncSemaphore maintenance{executor, 1};  // held during a pass of a queue's maintenance
  AsyncSemaphore recoveries{executor, 1};   // see acquire_recovery_permit()
  std::uint64_t checkpoint_bytes = 0;       // the sum of QueueContext::checkpoint_bytes
  std::int64_t started_at_us = executor.clock().wall_us();
  // Shared with the sink's TenantLake. It has a registry client if `unit` names a registry.
  std::shared_ptr<TenantSchemas> schemas = std::make_shared<TenantSchemas>(executor.clock());
  AsyncSemaphore schema_writes{executor, 1};                      // concurrent ones would only conflict
  std::map<schema::SchemaId, std::string> unusable_schemas = {};  // with the reason
  std::int64_t unusable_schemas_until_us = 0;                     // monotonic

  // Runs `work`, whose time grows with the number of `partitions`. If they are many it runs on a builder
  // thread, because the sink's executor also refreshes every lease and must not be held up.
  Task<void> run_for_partitions(std::size_t partitions, std::function<void()> work);
  Task<WindowSlot> acquire_window_slot();
  // A queue holds this permit while it keeps manifests or offsets that it read from a tenant's bucket, so
  // that the tenant cannot multiply their memory by the number of its queues. The operator's bucket needs
  // none, and gets an empty one. Acquire it before a window slot, and do not wait for the memory budget while
  // holding it.
  Task<RecoveryPermit> acquire_recovery_permit();
  // Shows a report that was just written to the KV row `key`, without waiting for the next poll.
  void unknown_loss_stored(const std::string& key, const UnknownLoss& loss) {
    board.add_unknown_loss(key, loss);
    ++unknown_losses_written;
  }
  std::size_t share() const { return fair_share(queues, nodes); }
  // co_await builder_turn() continues on a builder, which tenants share by the time that they use.
  auto builder_turn() {
    Executor* const builder = builders[next_builder++ % builders.size()];
    return shared.builder_turns.try_emplace(builder, *builder).first->second.turn(tenant);
  }
};

// Why a run of a queue ended.
struct RunStop {
  QueueState state = QueueState::failed;
  std::string why;
  bool continuable = false;  // the bucket is ahead or behind, which `queenctl lake continue` resolves
  bool idle = false;         // the queue is missing, and its lake needs no work now
  std::optional<std::vector<schema::SchemaId>> awaited_schemas = {};  // see choose_decoder()
};

// Where the maintenance of a queue has got to on this node. Losing it only repeats reads.
struct MaintenanceSchedule {
  std::int64_t pass_at_us = 0, poll_at_us = 0;  // monotonic
  // The KV version of the table policy, and whether the lake had reached the time of that version.
  std::pair<std::uint64_t, bool> policy = {};
  std::int64_t merged_before = 0;  // log time
  // A hash of the columns and options with which `merged_before` was reached.
  std::uint32_t columns_hash = 0;
  std::uint64_t files_checked = 0;
  std::optional<std::int64_t> schema_refused_since_us = {};  // see look_up_schemas()
  std::size_t next_job = 0;
  std::uint64_t idle_k = 0;          // MaintenanceState::idle_k, if the last pass found it valid
  std::uint64_t glue_marked_k = 0;   // the mark that Glue has reached
  std::int64_t glue_reached_at = 0;  // log time
  enum class Rebuild : std::uint8_t { no, due, failed } rebuild = Rebuild::no;  // for an erasure
};

// One queue of a sink.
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
  LakePath redo_path = path;  // differs if the intent being redone has another prefix
  Logger log;                 // adds the queue name to every line
  std::string memory_key;
  Interrupt interrupt;
  QueueRow row;
  bool alignment_checked = false;       // warn_if_alignment_changed() has run
  ClaimOrder::Ticket sink_ticket;       // held from the start of a claim until release
  bool absent = false;                  // the queue does not exist and counts towards no share
  std::uint64_t absent_manifest_k = 0;  // the manifest that the last run checked for and did not find
  std::uint64_t skipped_before = 0;     // records skipped in deleted queues of this name
  std::uint64_t checkpoint_bytes = 0;   // restored positions whose partitions have not been discovered
  std::uint64_t parts_from_k = 0;       // of the checkpoint that this run last read or wrote
  std::string hinted_table;             // the metadata file that this task last wrote a version hint for
  std::uint64_t glue_k = 0;             // as far as this task knows, Glue names no older snapshot
  bool maintenance_wanted = false;      // makes the next pass of maintenance start now
  MaintenanceSchedule schedule{.pass_at_us = now_us() + sink.node.maintenance_interval_us};
  std::optional<std::int64_t> schema_refused_since_us;  // see look_up_schemas()
  // Null in the context of a queue's task. Maintenance has a context of its own, with its own interrupt but
  // no status, and there it points to that of the task.
  QueueContext* mirroring = nullptr;
  std::uint64_t job_bytes = 0;  // memory that a maintenance job last reported; it ends by reporting 0

  std::int64_t now_us() const { return sink.executor.clock().mono_us(); }
  // Makes `row` visible to status requests.
  void publish() { sink.board.set_queue(queue, mirroring != nullptr ? mirroring->row : row); }
  void set_state(QueueState state) {
    row.state = state;
    publish();
  }
  void set_absent(bool now);
  // Sets the queue's last error. Logs each `event` at most once per 5 s across the sink.
  void record_error(const char* event, const std::string& message);
  // Sets this queue's usage of the node's memory budget.
  void report_memory(std::uint64_t bytes);
  void set_checkpoint_bytes(std::uint64_t bytes);
};

}  // namespace queen::sink
