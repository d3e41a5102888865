// Runs the maintenance of one queue in passes, beside mirroring. A pass checks for missing files, sweeps, and
// prepares at most one maintenance window, which the run commits between two of its own. With maintenance
// turned off it only checks.
#pragma once

#include "iceberg/snapshot_builder.h"
#include "sink/maintenance/draft.h"

namespace queen::sink {

// What a pass starts from. Times are log times in µs.
struct MaintenanceStart {
  Committed pointer;
  std::int64_t complete_through = 0, now = 0;
  bool queue_missing = false;
};

// Belongs to one run of a queue, on the sink's executor. Await stop() before destroying it.
class Maintainer {
 public:
  // `context` and `lease` outlive it.
  Maintainer(QueueContext& context, Lease& lease);

  // Returns whether to call start() now.
  bool due(const Committed& pointer);
  // Returns whether the table of a missing queue can be left alone until maintained_queues() names it.
  bool idle(const Committed& pointer) const;
  void start(MaintenanceStart from);
  bool has_window() const { return prepared_.has_value(); }
  // Returns the window that a pass has prepared, to follow `pointer`. The caller commits it and calls
  // committed(), or ends the run.
  MaintenanceIntent window(const Committed& pointer, std::int64_t complete_through) const;
  // The first object that was written for that window; valid until committed().
  const ManifestObject& first_upload() const { return prepared_->first_upload; }
  void committed(const MaintenanceIntent& intent);

  Task<void> wait() { return passes_.join(); }
  // Makes the pass end soon, and no other start.
  void interrupt() { job_.interrupt.stop(); }
  // Also cancels the queue's requests to the bucket, and waits.
  Task<void> stop();

 private:
  class Pass;
  struct Prepared {
    Operation operation;
    std::string inventory;
    std::uint64_t through_k;
    std::int64_t expired_before;
    std::uint64_t files_removed, files_written, bytes_written = 0;
    std::string columns = {};  // as in MaintenanceIntent
    ManifestObject first_upload = {};
  };
  bool table_current(const Committed& pointer) const;
  Task<void> run_pass(MaintenanceStart from);

  QueueContext& context_;
  Lease& lease_;
  QueueContext job_;
  TaskGroup passes_;
  std::optional<Prepared> prepared_;
};

// The queues that may have maintenance to do at the time `now_us`, even if they no longer exist.
Task<CallOutcome<std::vector<std::string>>> maintained_queues(BrokerCalls& calls, std::string sink,
                                                              std::int64_t now_us);

}  // namespace queen::sink
