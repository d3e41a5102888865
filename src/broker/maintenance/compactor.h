// Upkeep of the queue logs on a thread of its own: every 5 s the idle pass, every second a reclaim pass
// (storage.md 18, 19).
#pragma once

#include <atomic>
#include <functional>
#include <memory>

#include "base/async/executor.h"
#include "base/log.h"
#include "broker/maintenance/checkpointer.h"
#include "qlog/compaction/compaction.h"
#include "store/store.h"

namespace queen::broker {

// How upkeep and the node it belongs to fail.
struct CompactionFailure {
  std::function<bool()> node_is_sound;   // any thread; false: nothing may be changed any more
  std::function<void(Error)> stop_node;  // a seal failed; on the upkeep thread
};

// start() and stop() from any thread; everything else happens on the executor.
class Compactor final : public qlog::CompactionHost {
 public:
  // All outlive it, and the executor has stopped before it is destroyed.
  Compactor(qlog::QueueLogs& logs, store::Store& store, Checkpointer& checkpointer, Executor& executor,
            qlog::CompactionSettings settings, CompactionFailure failure, Logger log);

  void start();
  // A pass that runs ends at its next step; none begins.
  void stop() { stopping_.store(true, std::memory_order_relaxed); }

  // CompactionHost.
  std::vector<std::optional<Partition>> look_up(std::span<const Pid> pids) override;
  EntryIndex recovery_floor() override { return checkpointer_.durable(); }
  std::uint64_t checkpoints_begun() override { return checkpointer_.checkpoints_begun(); }
  std::uint64_t checkpoints_durable() override { return checkpointer_.checkpoints_durable(); }
  bool go_on() override;

 private:
  void tick_idle();
  void tick_reclaim();
  std::optional<Partition> partition_of(Pid pid) const;

  qlog::QueueLogs& logs_;
  store::Store& store_;
  Checkpointer& checkpointer_;
  Executor& executor_;
  const CompactionFailure failure_;
  Logger log_;
  std::unique_ptr<qlog::LogCompaction> compaction_;
  std::atomic<bool> stopping_{false};
};

}  // namespace queen::broker
