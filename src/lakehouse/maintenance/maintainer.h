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
// Columns change in the same way. A pass that finds every file filled lets the successors take the place of
// their columns (lake/inference.h). That is safe although windows commit meanwhile, because those are written
// with columns that have the successors already. The change is applied to the pointer's columns only when the
// intent is written, so the fields that those windows have added stay.
//
// A pass checks for missing files, sweeps, and prepares at most one window. With maintenance turned off it
// only checks. See docs/formats/maintenance.md.
#pragma once

#include "iceberg/snapshot_builder.h"
#include "maintenance/census.h"
#include "maintenance/draft.h"

namespace queen::sink {

// The input of a round of Iceberg table maintenance: the sink's last commit of the queue, and the queue's
// state. Times are in µs, in the clock that stamps log entries.
struct MaintenanceStart {
  Committed pointer;
  std::int64_t complete_through = 0, now = 0;
  bool queue_missing = false;
  // Set if a window waits for the successors of these columns, which follow those of `pointer`. The pass then
  // only commits them, fills files and promotes.
  std::optional<lake::Columns> awaited = {};
};

// Maintains one queue's Iceberg table in the background while this node holds the queue's lease. Used on the
// sink's executor. Await stop() before destroying it.
class Maintainer {
 public:
  // `context` and `lease` must outlive this object.
  Maintainer(QueueContext& context, Lease& lease);

  // Returns whether a round of table maintenance should be started now.
  bool due(const Committed& pointer);
  // For a queue that no longer exists, returns whether its Iceberg table needs no more maintenance for now.
  // The caller may then ignore the queue until maintained_queues() lists it again.
  bool idle(const Committed& pointer) const;
  // Returns the monotonic time until which due() need not be asked, unless the queue gets news. The end of a
  // pass is news.
  std::int64_t next_duty_us(const Committed& pointer) const;
  void start(MaintenanceStart from);
  bool is_running() const { return passes_.running() > 0; }
  bool has_window() const { return prepared_.has_value(); }
  // Returns the change of the table's files that maintenance has prepared, as the commit that follows
  // `pointer`, the sink's last. The caller must commit it and call committed(), or stop working on the queue.
  MaintenanceIntent window(const Committed& pointer, std::int64_t complete_through) const;
  // Returns the first object that table maintenance uploaded to the bucket for its pending commit. Valid
  // until committed() is called.
  const ManifestObject& first_upload() const { return prepared_->first_upload; }
  void committed(const MaintenanceIntent& intent);
  // Gives up the prepared window, if any, as a crash would. A later pass does its work again.
  void discard_window();

  Task<void> wait() { return passes_.join(); }
  // Makes the running round of maintenance end soon, and keeps any other from starting.
  void interrupt() { job_.interrupt.stop(); }
  // Interrupts the running round of maintenance, cancels the queue's requests to the bucket, and waits for
  // the round to end.
  Task<void> stop();

 private:
  class Pass;
  // A change of the table's files that maintenance has uploaded, and that has yet to be committed.
  struct Prepared {
    Operation operation;
    std::string inventory;
    std::uint64_t through_k;
    std::int64_t expired_before;
    std::uint64_t files_removed, files_written, bytes_written = 0;
    ManifestObject first_upload = {};
    lake::Columns declared = {};  // what the operator's declarations make of the columns as of `through_k`
    int filled_revision = 0;      // every file has the successors up to this revision of the columns
    // The misfits in the files of the new inventory, and those that the pointer had at `through_k`.
    Misfits misfits = {}, former_misfits = {};
    std::shared_ptr<const Census> census = {};  // if it changes the columns
    std::set<int> emptied_leaves = {};          // in which an erasure has left no value
    bool ends_erasure = false;
  };
  bool table_current(const Committed& pointer) const;
  Task<void> run_pass(MaintenanceStart from);

  QueueContext& context_;
  Lease& lease_;
  // A separate context for maintenance, so that interrupting it does not also interrupt the copying of the
  // queue's records.
  QueueContext job_;
  TaskGroup passes_;
  std::optional<Prepared> prepared_;
  std::uint64_t weighed_misfits_ = 0;  // the table's, when they were last compared with its columns' values
};

// Returns the queues whose tables may need maintenance at the time `now_us`, even if the queues no longer
// exist.
Task<CallOutcome<std::vector<std::string>>> maintained_queues(BrokerCalls& calls, std::string sink,
                                                              std::int64_t now_us);

}  // namespace queen::sink
