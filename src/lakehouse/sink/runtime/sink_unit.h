// Runs one sink: probes the bucket, then runs the queue tasks, presence heartbeats and rebalancing.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "sink/context/sink_context.h"
#include "sink/ownership/presence.h"
#include "sink/runtime/bucket_monitor.h"
#include "sink/runtime/queue_task.h"

namespace queen::sink {

// The status text for a failed probe of the bucket.
std::string format_probe_error(const UnitSettings& unit, const s3::S3Error& error);

// How a sink stores its first start and the queues that it mirrors.
struct Registration {
  std::int64_t enabled_at_us = 0;  // wall clock; stored as the first start if there is none
  // Monotonic clock at `enabled_at_us`, if this process enabled the sink.
  std::optional<std::int64_t> started_mono_us{};
  std::function<void()> on_attempted{};  // optional; called after each failure and when all rows are stored
};

// Used on a single executor. Must outlive run().
class SinkUnit {
 public:
  // `sink` and everything it refers to must outlive this object.
  explicit SinkUnit(SinkContext& sink);
  // Returns after stop() or an exception in a subtask, once all leases and the presence row are released.
  Task<void> run(Registration registration);
  // Returns the reason for an unexpected exit, or an empty string.
  const std::string& failure() const { return failure_; }
  void stop();

 private:
  Task<void> stop_on_exception(Task<void> part);
  Task<void> register_sink(const Registration& registration);
  Task<std::int64_t> start_time(const Registration& registration);
  // Returns nullopt if the sink stops first.
  Task<std::optional<machine::KvOutcome>> write_until_done(std::vector<machine::KvOp> batch,
                                                           const Registration& registration);
  Task<bool> probe_bucket();
  Task<void> watch_queues();
  Task<void> watch_losses();
  Task<void> load_loss_counts();
  Task<std::optional<std::vector<machine::KvFound>>> read_loss_counts(Loss kind);
  Task<void> rebalance_loop();
  void rebalance();
  Task<void> publish_assignment();
  // Starts the task of a queue, unless it has one. In a sink that mirrors all queues, the task of a deleted
  // queue ends some time after the last call.
  void add_queue(const std::string& queue);
  Task<void> run_queue(std::string queue);

  SinkContext& sink_;
  Interrupt interrupt_;
  std::string failure_;
  bool probing_ = false;  // a bucket probe is in flight
  Presence presence_;
  BucketMonitor monitor_{sink_, presence_, interrupt_};
  TaskGroup tasks_;
  std::map<std::string, std::unique_ptr<QueueTask>> queues_;
};

}  // namespace queen::sink
