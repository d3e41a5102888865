// Keeps the queue's Iceberg table and its entry in Glue current during a run, and commits what the table's
// maintenance prepares in the background. It also tells the keeper of the latest table how far the lake is.
#pragma once

#include <cstdint>

#include "latest/keeper.h"
#include "maintenance/maintainer.h"
#include "mirror/commit/checkpoint_writer.h"
#include "mirror/commit/commit_sequence.h"
#include "mirror/window/window_engine.h"
#include "sink_runtime/context/sink_context.h"
#include "table/glue_publisher.h"

namespace queen::sink {

class TableUpkeep {
 public:
  TableUpkeep(QueueContext& context, Lease& lease, CommitSequence& sequence, CheckpointWriter& checkpoints,
              GluePublisher& glue)
      : context_(context), lease_(lease), sequence_(sequence), checkpoints_(checkpoints), glue_(glue) {}

  // Call it after each action of `engine`, with LogReader::last_safe_time().
  Task<JobResult<void>> update(WindowEngine& engine, std::int64_t safe_time);
  // Commits `columns` without records, fills the older files and promotes the successors, so that the window
  // that needs them can follow as an ordinary append. No engine may exist, and the run must end afterwards.
  //
  // Until that window, the table has no row that a replaced column cannot hold, so each snapshot is right.
  // Nothing is removed from the table, so no checkpoint is needed. A crash leaves successors that the next
  // owner's window waits for. If this gives up, it ends the wait, and the window hides the names instead.
  Task<JobResult<void>> repair_columns(lake::Columns columns, std::int64_t complete_through,
                                       std::int64_t safe_time);
  std::int64_t complete_through(const WindowEngine& engine, std::int64_t safe_time) const;

  // For a queue that does not exist, returns whether its table needs no maintenance for now.
  bool idle() const { return maintainer_.idle(sequence_.pointer()) && latest_.is_idle(sequence_.pointer()); }
  // Returns the monotonic time until which the tables need nothing, unless the queue gets news.
  std::int64_t next_duty_us() const;
  // Makes maintenance and refreshes end soon.
  void interrupt();
  // Ends them. Await it before destroying this object.
  Task<void> stop();

 private:
  Task<JobResult<void>> maintain(WindowEngine& engine, std::int64_t safe_time);
  Task<JobResult<void>> commit_maintenance(WindowEngine& engine, std::int64_t safe_time);
  Task<JobResult<void>> commit_prepared(const MaintenanceIntent& intent);

  QueueContext& context_;
  Lease& lease_;
  CommitSequence& sequence_;
  CheckpointWriter& checkpoints_;
  GluePublisher& glue_;
  Maintainer maintainer_{context_, lease_};
  latest::Keeper latest_{context_, lease_};
};

}  // namespace queen::sink
