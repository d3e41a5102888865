// Runs the maintenance of one queue: it merges small files, removes expired and erased records, and deletes
// the objects that nothing refers to any more.
//
// This work can take minutes, so it runs beside mirroring, in *passes*. But both change the same table, and
// readers may be using any of its files. So a pass never changes a live object. It uploads new files and a
// new list of the live files, the *inventory*, under new keys (draft.h). The run of the queue then commits
// that inventory between two ordinary windows, as a *maintenance window* without records:
//
//   run    window 41 --- window 42 --- window 43 --- maintenance window 44 --- window 45
//                 \                                  /
//   pass           merges files of windows 1 to 41 --
//
//   live files after 44: those of the new inventory, then the objects of 42 and 43
//
// An inventory names the last window that it stands for, so the windows that commit during a pass stay live.
// A maintenance window has an intent, a manifest and a fenced commit like any other
// (commit/commit_sequence.h). So it takes effect whole or not at all, and a pass that fails or belongs to a
// former owner leaves only unreferenced objects. The files that a window removes from the table stay in the
// bucket, until a later pass deletes them (sweep.h).
//
// A pass checks for missing files, sweeps, and prepares at most one window. With maintenance turned off it
// only checks. See docs/formats/maintenance.md.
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
  // The first object that the pass uploaded for its window; valid until committed().
  const ManifestObject& first_upload() const { return prepared_->first_upload; }
  void committed(const MaintenanceIntent& intent);

  Task<void> wait() { return passes_.join(); }
  // Makes the running pass end soon, and keeps any other from starting.
  void interrupt() { job_.interrupt.stop(); }
  // Interrupts the running pass, cancels the queue's requests to the bucket, and waits for the pass to end.
  Task<void> stop();

 private:
  class Pass;
  // The window that a pass has prepared, and that has yet to be committed.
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
  QueueContext job_;  // the context of the passes, which has its own interrupt
  TaskGroup passes_;
  std::optional<Prepared> prepared_;
};

// The queues that may have maintenance to do at the time `now_us`, even if they no longer exist.
Task<CallOutcome<std::vector<std::string>>> maintained_queues(BrokerCalls& calls, std::string sink,
                                                              std::int64_t now_us);

}  // namespace queen::sink
