// Writes checkpoints of the store, so that a restart replays only the end of the log, and so that the log
// before a checkpoint can be reclaimed.
//
// A checkpoint must be the store exactly as it was after one entry, yet apply must not wait for the disk.
// So it is written as a delta, the rows that have changed since the previous checkpoint, in two stages:
//
//     apply thread        ... entry 8 | begin() | entry 9, entry 10 ...          | done(): durable() is 8
//     checkpoint thread                         | collect the rows, write, sync  |
//
// begin() runs between two entries. It puts into the store what recovery must know about the logs: the
// applied index, the files of each log, and the last entry in each log. It then marks the delta's end in
// constant time. The store keeps the rows as of that mark for the checkpoint thread, even if apply changes
// them again. One checkpoint runs at a time, and is written in one transaction.
//
// Recovery (boot/boot.h) relies on three rules:
// - A checkpoint is never ahead of the log, because an entry is applied only after it has been synced.
// - durable() advances only after the transaction is synced. Reclamation removes no entry above durable(),
//   so the log always has every entry after the checkpoint that a crash leaves.
// - No change is left out. If a write fails for lack of space or file descriptors, its rows are carried over
//   to the next delta. Otherwise the next checkpoint would name a later index and lack these rows for good.
//
// After any other error, nothing more is written and the replica stops: a sync may have failed, and a second
// sync can report success although the data of the first is lost.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/async/executor.h"
#include "base/crash_points.h"
#include "base/log.h"
#include "qlog/queue_logs.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/store.h"

namespace queen::broker {

// Use it on the apply thread. durable(), checkpoints_begun() and checkpoints_durable() are thread-safe.
class Checkpointer {
 public:
  // `failed` runs on the apply executor, once, when a checkpoint cannot be written: the replica must stop.
  Checkpointer(store::Store& store, store::CheckpointFile& file, qlog::QueueLogs& logs, Executor& apply,
               Executor& writer, std::function<void(Error)> failed, Logger log,
               CrashPoints* crash_points = nullptr);
  // `full` runs on the apply executor when the volume has no space for a checkpoint. Nothing is lost, because
  // the logs have every entry; the next periodic checkpoint retries.
  void on_volume_full(std::function<void()> full) { volume_full_ = std::move(full); }
  // `ended` runs on the apply executor after each checkpoint that begin() started, written or not.
  void on_ended(std::function<void()> ended) { ended_ = std::move(ended); }
  // `budget` returns the bytes of memory that one checkpoint may take. See over_budget().
  void limit_memory(std::function<std::uint64_t()> budget) { memory_budget_ = std::move(budget); }

  // `durable` is the index of the checkpoint that was loaded at boot.
  void start(EntryIndex durable);
  // Records an applied entry and the logs that it touched.
  void applied(EntryIndex index, const std::vector<LogId>& logs, std::uint64_t bytes);
  std::uint64_t bytes_since() const { return bytes_since_; }
  // Returns true if a checkpoint of the current changes would use up the memory budget. The caller should
  // then begin one or, if one is running, stop making changes. Returns false after a failed checkpoint,
  // because a stall would also block the deletions that free disk space.
  bool over_budget() const;
  // Returns true if a checkpoint should begin now: the changes are over_budget(), or already so large that
  // collecting more of them would only cost memory.
  bool due() const;
  bool running() const { return running_ != nullptr; }
  // Starts a checkpoint, unless one is running or neither the store nor any log's file list has changed.
  void begin();
  // Starts a checkpoint, but only if four times the duration of the last one, or at most ten intervals, have
  // passed since it ended. On a slow disk, checkpoints would otherwise run without a pause.
  void begin_periodic(std::int64_t interval_us);
  // Writes the final checkpoint on this thread, and moves the checkpoint file's journal into its tables if
  // that is quick. Requires that all entries are applied and both executors have stopped.
  Status finish();

  EntryIndex durable() const { return EntryIndex{durable_.load(std::memory_order_acquire)}; }
  // Checkpoints are numbered from 1. A checkpoint with a number above the result of checkpoints_begun()
  // includes every change made before that call, and is on disk once checkpoints_durable() reaches its
  // number.
  std::uint64_t checkpoints_begun() const { return checkpoints_begun_.load(std::memory_order_acquire); }
  std::uint64_t checkpoints_durable() const { return checkpoints_durable_.load(std::memory_order_acquire); }

 private:
  // A checkpoint in progress. `status` is set once the write was attempted.
  struct Running {
    store::Delta delta;  // the rows changed since the previous checkpoint; set by the checkpoint thread
    std::uint64_t index = 0;
    std::uint64_t number = 0;
    std::optional<Status> status;
  };
  bool nothing_changed() const;
  // Begins a checkpoint: writes the logs' metadata into the store, and assigns the store's changes so far to
  // this checkpoint. The caller must then copy the changed rows with Store::collect_delta().
  Running begin_delta();
  void put_log_rows(const std::vector<qlog::LogFiles>& files);
  Status write(const store::Delta& delta);
  void fold();
  void done(Running& running, const Status& status, std::int64_t started_us);

  store::Store& store_;
  store::CheckpointFile& file_;
  qlog::QueueLogs& logs_;
  Executor& apply_;
  Executor& writer_;
  std::function<void(Error)> failed_;
  std::function<void()> volume_full_, ended_;
  std::function<std::uint64_t()> memory_budget_;
  Logger log_;
  CrashPoints* const crash_points_;
  std::atomic<std::uint64_t> durable_{0}, checkpoints_begun_{0}, checkpoints_durable_{0};
  std::uint64_t applied_ = 0;
  std::uint64_t bytes_since_ = 0;
  bool last_failed_ = false;
  // When the last successful checkpoint ended, and how long it took.
  std::int64_t last_ended_us_ = 0, last_took_us_ = 0;
  std::shared_ptr<Running> running_;
  std::uint64_t failures_ = 0;
  // `folding_` and `file_status_` are used only on the checkpoint thread.
  bool folding_ = false;  // a task is posted to move more of the checkpoint file's journal into its tables
  // The checkpoint file's fatal error, after which nothing is written and checkpoints fail.
  Status file_status_;
  // The index of the last entry in each log that was written to since the last checkpoint began.
  std::map<LogId, std::uint64_t> changed_tails_;
};

}  // namespace queen::broker
