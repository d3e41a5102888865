// Runs one sink: probes the bucket, then runs the queue tasks, presence heartbeats and rebalancing.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "mirror/queue_task.h"
#include "sink/runtime/bucket_monitor.h"
#include "sink/runtime/queue_keys.h"
#include "sink_runtime/context/sink_context.h"
#include "sink_runtime/ownership/presence.h"

namespace queen::sink {

// Returns the message for the sink's status when the test of its access to the bucket has failed.
std::string format_probe_error(const UnitSettings& unit, const s3::S3Error& error);

// What a starting sink needs in order to store, in the KV store, the time of its first start and the queues
// that it copies.
struct Registration {
  // Wall-clock time at which the sink was enabled. It is stored as the sink's first start, unless one is
  // stored already.
  std::int64_t enabled_at_us = 0;
  // The monotonic time at which the sink was enabled, if this process enabled it.
  std::optional<std::int64_t> started_mono_us{};
  // Optional. Called after each failure to store the sink's KV rows, and when all of them are stored.
  std::function<void()> on_attempted{};
};

// Runs one tenant's sink on this node, with a task for each queue. Used on a single executor. The object must
// outlive its run().
class SinkUnit {
 public:
  // `sink` and everything it refers to must outlive this object.
  explicit SinkUnit(SinkContext& sink);
  // Runs the sink. Returns after stop() or an exception in a subtask, once all leases are released and the KV
  // row that announces this node is deleted.
  Task<void> run(Registration registration);
  // Returns the message of the exception that stopped the sink, or an empty string.
  const std::string& failure() const { return failure_; }
  void stop();

 private:
  Task<void> stop_on_exception(Task<void> part);
  Task<void> register_sink(const Registration& registration);
  Task<std::int64_t> start_time(const Registration& registration);
  // Applies a batch of KV writes, retrying until it succeeds. Returns nullopt if the sink stops first.
  Task<std::optional<machine::KvOutcome>> write_until_done(std::vector<machine::KvOp> batch,
                                                           const Registration& registration);
  Task<bool> probe_bucket();
  Task<void> follow_changes(TakeChanges take);
  void wake_queues(const BrokerChanges& changes);
  Task<void> watch_queues();
  Task<void> watch_losses();
  Task<void> load_loss_counts();
  Task<std::optional<std::vector<machine::KvFound>>> read_loss_counts(Loss kind);
  Task<void> rebalance_loop();
  void rebalance();
  Task<void> publish_assignment();
  // Starts the task that copies a queue, unless it has one. In a sink that copies all queues, the task of a
  // deleted queue ends some time after the last such call for it.
  void add_queue(const std::string& queue);
  Task<void> run_queue(std::string queue);

  SinkContext& sink_;
  Interrupt interrupt_;
  std::string failure_;
  bool probing_ = false;  // the request that tests the bucket at startup is in flight
  Presence presence_;
  BucketMonitor monitor_{sink_, presence_, interrupt_};
  // The broker has reported a change. Its report may come after this object's end.
  const std::shared_ptr<Signal> has_changes_ = std::make_shared<Signal>(sink_.executor);
  QueueKeys keys_{sink_.unit.sink};
  TaskGroup tasks_;
  std::map<std::string, std::unique_ptr<QueueTask>> queues_;
};

}  // namespace queen::sink
