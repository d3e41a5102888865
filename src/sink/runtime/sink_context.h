// What the tasks of one sink share. Everything here is used on the sink's executor and outlives its tasks.
#pragma once

#include <fmt/format.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/log.h"
#include "sink/config/settings.h"
#include "sink/monitoring/metrics.h"
#include "sink/monitoring/status.h"
#include "sink/ownership/lease.h"
#include "sink/ownership/placement.h"
#include "sink/runtime/async.h"
#include "sink/runtime/backoff.h"
#include "sink/runtime/calls.h"
#include "sink/runtime/memory_budget.h"

namespace queen::sink {

// Windows that a node encodes or uploads at once. Memory is bounded by the budget plus this many objects
// (HD-14).
inline constexpr int kWindowsAtOnce = 4;
// Of them for one sink: a bucket that hangs leaves a turn to the other tenants.
inline constexpr int kWindowsOfSink = kWindowsAtOnce - 1;
inline constexpr std::int64_t kRepeatLogUs = 5 * kSecondUs;

// Shared by all sinks of a node.
struct SinkNode {
  SinkNode(Executor& executor, const NodeSettings& settings)
      : memory(settings.memory_bytes),
        windows(executor, kWindowsAtOnce),
        reads(executor, settings.fetch_concurrency) {}
  MemoryBudget memory;
  ClaimLine line;
  AsyncPermits windows;
  AsyncPermits reads;  // fetch calls in flight, of all queues: their answers come on top of the budget
  MetricRegistry metrics;
};

// One sink.
struct SinkWorld {
  const UnitSettings& unit;
  const NodeSettings& node;
  std::string tenant;
  std::string version;
  Executor& executor;
  std::vector<Executor*> builders;  // that encode objects; at least one
  Random& random;
  Logger log;
  BrokerCalls& calls;
  StoreCalls& store;
  SinkNode& shared;
  StatusBoard& board;
  std::function<void(CrashPoint)> crash;  // ends the process; a test's may come back
  ClaimLine line;                         // of this sink
  GiveBack give_back;
  std::size_t nodes = 1;   // that run this sink
  std::size_t queues = 0;  // that this sink has here, without those that do not exist
  LogLimit limit;
  std::size_t next_builder = 0;
  AsyncPermits windows{executor, kWindowsOfSink};  // taken before those of the node
  // Used when the node has no free slot, so that a sink never waits for another tenant's bucket.
  AsyncPermits reserved_window{executor, 1};

  AsyncPermits& window_slots() { return shared.windows.available() ? shared.windows : reserved_window; }
  std::size_t share() const { return fair_share(queues, nodes); }
  // Of a node that runs one queue more than is known to exist.
  std::size_t share_with_one_more() const { return fair_share(queues + 1, nodes); }
  Executor& builder() { return *builders[next_builder++ % builders.size()]; }
};

// Why a run of a queue ended.
struct RunStop {
  QueueState state = QueueState::failed;
  std::string why;
};

// One queue of a sink.
struct QueueContext {
  QueueContext(SinkWorld& sink, std::string name)
      : world(sink),
        queue(std::move(name)),
        path{.prefix = sink.unit.prefix, .tenant = sink.tenant, .queue = queue},
        log(sink.log.inside({"queue", queue})),
        memory_key(percent_name(sink.tenant) + "/" + percent_name(queue)),
        interrupt(sink.executor) {}

  SinkWorld& world;
  std::string queue;
  LakePath path;
  LakePath redo_path = path;  // of the window being redone: its intent may name another prefix
  Logger log;                 // every line of the queue's task
  std::string memory_key;
  Interrupt interrupt;
  QueueRow row;
  bool paths_compared = false;          // with the windows that the bucket has already
  ClaimLine::Place sink_place;          // held from the turn to the release
  bool absent = false;                  // the queue was found not to exist: it is in no share
  std::uint64_t absent_manifest_k = 0;  // the manifest that the last run checked for and did not find
  std::uint64_t lost_counted = 0;       // records counted as lost that no committed manifest names yet

  std::int64_t now_us() const { return world.executor.clock().mono_us(); }
  // Puts the row on the board.
  void publish() { world.board.set_queue(queue, row); }
  void set_state(QueueState state) {
    row.state = state;
    publish();
  }
  void set_absent(bool now);
  // For the status row, and at most one log line per 5 s of each `event` over all queues.
  void note_error(const char* event, const std::string& message);
  // `uncommitted` records are lost and not yet in a committed manifest. Counts those not counted before, so a
  // run that detects the same loss again adds nothing.
  void count_lost(std::uint64_t uncommitted);
  // What this queue holds against the node's budget.
  void report_memory(std::uint64_t bytes);

 private:
  static std::string percent_name(std::string_view name);
};

}  // namespace queen::sink
