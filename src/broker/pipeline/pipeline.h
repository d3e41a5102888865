// The write pipeline: the disk and memory watermarks and admission control in front of the core, and
// checkpoints behind it.
#pragma once

#include "broker/boot.h"
#include "broker/cluster/cluster_node.h"
#include "broker/node_context.h"
#include "broker/pipeline/core.h"
#include "broker/pipeline/memory_watermark.h"
#include "broker/pipeline/submit.h"

namespace queen::broker {

// Thread-safe, except for start(), stop() and close().
class Pipeline {
 public:
  // See Core::Hooks.
  struct Hooks {
    std::function<bool(std::span<const Pending>)> planning;
    Applier::Hooks apply;
    std::function<void(bool leading)> leadership;
  };
  Pipeline(const NodeContext& node, Hooks hooks);

  // Accepts commands from now on, continuing the log where recovery ended.
  void start(const OpenedStorage& recovered, Executors& executors);

  // Submits a command. One that grows the data must pass the watermarks (else `storage_full` or
  // `memory_pressure`) and wait for admission (else `overloaded`).
  void admit(Pending pending) { admit_to(std::move(pending), &Pipeline::submit); }
  // Submits a command without admission. In a cluster it goes to the leader.
  void submit(Pending pending);
  // admit() as a function.
  Submit admitted();
  // submit() as a function, for commands that do not grow the data.
  Submit direct();

  // Fails the commands that wait for admission, and all later ones.
  void close_admission();
  // Completes the commands in flight, then stops the pipeline's threads and the readers. Blocks.
  void stop();
  // After stop(): writes a last checkpoint and closes the logs. Blocks. Errors are logged.
  void close();

  // Everything but `waiting_pops`.
  NodeGauges gauges() const;
  // Returns log time minus this node's wall time.
  std::int64_t log_time_offset_us() const;
  // Returns the highest index that neither recovery nor another node needs from the logs.
  EntryIndex compaction_floor() const {
    return std::min(checkpointer_.durable(), core_.replicator().purged());
  }
  ClusterNode* cluster() { return cluster_.get(); }  // null unless the node uses Raft
  Core& core() { return core_; }
  DiskWatermark& watermark() { return watermark_; }
  MemoryWatermark& memory() { return memory_; }
  IdIndex& ids() { return ids_; }
  Checkpointer& checkpointer() { return checkpointer_; }

 private:
  Core::Hooks core_hooks(Hooks hooks);
  void admit_to(Pending pending, void (Pipeline::*next)(Pending));
  void submit_here(Pending pending) { core_.submit(std::move(pending)); }
  void on_checkpoint_error(const Error& cause);

  NodeContext node_;
  DiskWatermark watermark_;
  MemoryWatermark memory_;
  IdIndex ids_;
  Admission admission_;
  Checkpointer checkpointer_;
  Core core_;
  std::unique_ptr<ClusterNode> cluster_;
  std::atomic<bool> stopping_{false};
};

}  // namespace queen::broker
