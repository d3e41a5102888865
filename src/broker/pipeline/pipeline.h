// The write pipeline: the disk watermark and admission control in front of the core, and checkpoints behind
// it.
#pragma once

#include "broker/boot.h"
#include "broker/node_context.h"
#include "broker/pipeline/core.h"
#include "broker/pipeline/submit.h"

namespace queen::broker {

// Thread-safe, except for start(), stop() and close().
class Pipeline {
 public:
  Pipeline(const NodeContext& node, Core::ApplyHooks hooks);

  // Accepts commands from now on, continuing the log where recovery ended.
  void start(const OpenedStorage& recovered);

  // Submits a command. One that grows the data must pass the watermark (else `storage_full`) and wait for
  // admission (else `overloaded`).
  void admit(Pending pending);
  // admit() as a function.
  Submit admitted();
  // Bypasses admission, for commands that do not grow the data.
  Submit direct();

  // Fails the commands that wait for admission, and all later ones.
  void close_admission();
  // Completes the commands in flight, then stops the pipeline's threads and the readers. Blocks.
  void stop();
  // After stop(): writes a last checkpoint and closes the logs. Blocks. Errors are logged.
  void close();

  // Everything but `waiting_pops`.
  NodeGauges gauges() const;
  Core& core() { return core_; }
  DiskWatermark& watermark() { return watermark_; }
  Checkpointer& checkpointer() { return checkpointer_; }

 private:
  void on_checkpoint_error(const Error& cause);

  NodeContext node_;
  DiskWatermark watermark_;
  Admission admission_;
  Checkpointer checkpointer_;
  Core core_;
  std::atomic<bool> stopping_{false};
};

}  // namespace queen::broker
