// One run of a queue on the node that holds its lease. It restores the queue's state, and then takes turns
// until one fails. Only the QueueContext and the GluePublisher survive between runs.
//
// In a turn, the WindowEngine, a state machine without I/O, names one action, and the parts in run/ do the
// rest:
//
//   1. perform the action                   LogReader or WindowCommitter; after an idle wait, the turn ends
//   2. store where the copy begins          StartingPoint
//   3. count the records that left the log  LossAccounting, and PendingTombstones deletes the evidence
//   4. update and maintain the table        TableUpkeep
//   5. publish the status                   RunStatus
//
// The parts are called one at a time, on the sink's executor. Only watch() and the table's maintenance run
// beside them, and neither touches the engine.
#pragma once

#include <memory>
#include <optional>

#include "mirror/commit/checkpoint_writer.h"
#include "mirror/commit/commit_sequence.h"
#include "mirror/commit/loss_check.h"
#include "mirror/run/log_reader.h"
#include "mirror/run/loss_accounting.h"
#include "mirror/run/pending_tombstones.h"
#include "mirror/run/run_status.h"
#include "mirror/run/starting_point.h"
#include "mirror/run/table_upkeep.h"
#include "mirror/run/window_committer.h"
#include "mirror/window/window_engine.h"
#include "sink_runtime/context/sink_context.h"
#include "table/glue_publisher.h"

namespace queen::sink {

class QueueRun {
 public:
  // `context`, `lease` and `glue` must outlive this object.
  QueueRun(QueueContext& context, Lease& lease, GluePublisher& glue);
  // Copies the queue to the bucket until its lease is lost, the queue does not exist, the task is asked to
  // stop or hand it off, or a step fails permanently.
  Task<RunStop> run();
  // Runs concurrently with run() until end_watch(). Keeps the queue's reported lag current during long
  // uploads, and aborts run() when the shutdown grace period expires.
  Task<void> watch();
  void end_watch();
  // Ends the table maintenance that run() has started in the background. Await it after run(), however that
  // has ended.
  Task<void> finish() { return table_.stop(); }

 private:
  Task<JobResult<void>> start();
  Task<JobResult<void>> turn();
  Task<std::optional<Action>> next_action();
  Task<JobResult<void>> perform(Action action);
  Task<void> idle();
  std::int64_t next_duty_us() const;
  JobResult<void> check_reads_agree();
  Task<JobResult<void>> account_for_removed_records();
  Task<RunStop> wait_for_registry(RunStop stop);
  Task<RunStop> wait_for_successors(RunStop stop);
  RunStop end_for_missing_queue();

  QueueContext& context_;
  Lease& lease_;
  std::unique_ptr<WindowEngine> engine_;  // null until start() has restored the state
  bool awaits_successors_ = false;
  Signal at_work_{context_.sink.executor};  // clear during an idle wait
  Signal ended_{context_.sink.executor};

  CommitSequence sequence_{context_, lease_};
  CheckpointWriter checkpoints_{context_, lease_, sequence_.pointer()};
  LossCheck loss_check_{context_, lease_};

  RunStatus status_{context_};
  PendingTombstones tombstones_{context_, lease_};
  LogReader reader_{context_, lease_, tombstones_, status_};
  WindowCommitter committer_{context_, lease_, sequence_, checkpoints_, loss_check_, status_};
  StartingPoint start_{context_, lease_, sequence_.ledger(), checkpoints_, loss_check_};
  LossAccounting losses_{context_, lease_, sequence_, loss_check_, start_, committer_};
  TableUpkeep table_;
};

}  // namespace queen::sink
