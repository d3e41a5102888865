// The write pipeline: the disk and memory limits and admission control in front of the sequencer, and
// checkpoints behind it.
#pragma once

#include "broker/boot/boot.h"
#include "broker/cluster/cluster_replica.h"
#include "broker/pipeline/submitter.h"
#include "broker/quota/held_memory.h"
#include "broker/replica_context.h"
#include "broker/sequencer/memory_limit.h"
#include "broker/sequencer/sequencer.h"

namespace queen::broker {

// Thread-safe, except for start(), stop() and close().
class Pipeline {
 public:
  // Callbacks for planning, applying and changes of leadership; see Sequencer::Hooks.
  struct Hooks {
    std::function<bool(std::span<const Pending>)> planning;
    Applier::Hooks apply;
    std::function<void(bool leading)> leadership;
  };
  Pipeline(const ReplicaContext& context, Hooks hooks);

  // Accepts commands from now on, continuing the log where recovery ended. `stages` supplies the executors
  // that a request passes through; see ReplicaThreads.
  void start(const OpenedStorage& recovered, Executors& executors, Executors& stages);

  // Submits a command, in a cluster to the leader. A command that grows the data fails with `storage_full` or
  // `memory_pressure` if the disk or memory limit is reached, and with `overloaded` if it waits too long for
  // admission.
  void submit(Pending&& pending) { admit_to(std::move(pending), &Pipeline::submit_to_leader); }
  // Returns the interface through which coroutines call submit().
  const Submitter& submitter() const { return submitter_; }

  // Fails the commands that wait for admission, and all later ones.
  void close_admission();
  // Completes the commands in flight, then stops the pipeline's threads and the readers. Blocks.
  void stop();
  // After stop(): writes a last checkpoint and closes the logs. Blocks. Errors are logged.
  void close();

  // Returns the replica's gauges, except for `waiting_pops`, which the pipeline does not know.
  ReplicaGauges gauges() const;
  // Returns log time (the clock that stamps entries) minus this node's wall time.
  std::int64_t log_time_offset_us() const;
  // Returns the highest index that neither recovery nor another node needs from the logs.
  EntryIndex reclamation_floor() const {
    return std::min(checkpointer_.durable(), sequencer_.replicator().purged());
  }
  ClusterReplica* cluster() { return cluster_.get(); }  // null unless the node uses Raft
  Sequencer& sequencer() { return sequencer_; }
  DiskLimit& disk_limit() { return disk_limit_; }
  MemoryLimit& memory() { return memory_; }
  HeldMemory& held_memory() { return held_; }
  IdIndex& ids() { return ids_; }
  Checkpointer& checkpointer() { return checkpointer_; }

 private:
  Sequencer::Hooks sequencer_hooks(Hooks hooks);
  void admit_to(Pending&& pending, void (Pipeline::*next)(Pending&&));
  void submit_to_leader(Pending&& pending);
  void submit_here(Pending&& pending) { sequencer_.submit(std::move(pending)); }
  void on_checkpoint_error(const Error& cause);

  ReplicaContext context_;
  const Submitter submitter_{context_, [this](Pending&& pending) { submit(std::move(pending)); }};
  DiskLimit disk_limit_;
  MemoryLimit memory_;
  HeldMemory held_;
  IdIndex ids_;
  Admission admission_;
  Checkpointer checkpointer_;
  Sequencer sequencer_;
  std::unique_ptr<ClusterReplica> cluster_;
  std::atomic<bool> stopping_{false};
};

}  // namespace queen::broker
