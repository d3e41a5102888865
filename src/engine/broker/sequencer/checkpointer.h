// Writes store checkpoints. A delta is started on the apply thread and written on the checkpoint thread, so
// apply never waits for the disk.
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
  // the logs have every entry; the next tick retries.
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
  // then begin one or, if one is running, stop making changes. False after a failed checkpoint, because
  // waiting would block the deletions that free space.
  bool over_budget() const;
  // Returns true if the changes are over_budget(), or so many that waiting for more would only take memory.
  bool due() const;
  bool running() const { return running_ != nullptr; }
  // Starts a checkpoint, unless one is running or neither the store nor any log's file list has changed.
  void begin();
  // Like begin(), but first lets four times the duration of the last checkpoint pass, up to ten intervals.
  // On a slow disk, checkpoints would otherwise run without a pause.
  void begin_periodic(std::int64_t interval_us);
  // Writes the final checkpoint on this thread, and folds the journal if that is quick. Requires that all
  // entries are applied and both executors have stopped.
  Status finish();

  EntryIndex durable() const { return EntryIndex{durable_.load(std::memory_order_acquire)}; }
  // Checkpoints are numbered from 1. One numbered above checkpoints_begun() includes every change made before
  // that call. It is on disk once checkpoints_durable() reaches its number.
  std::uint64_t checkpoints_begun() const { return checkpoints_begun_.load(std::memory_order_acquire); }
  std::uint64_t checkpoints_durable() const { return checkpoints_durable_.load(std::memory_order_acquire); }

 private:
  // A checkpoint in progress. `status` is set once the write was attempted.
  struct Running {
    store::Delta delta;  // set by the checkpoint thread
    std::uint64_t index = 0;
    std::uint64_t number = 0;
    std::optional<Status> status;
  };
  bool nothing_changed() const;
  // Writes the log metadata rows and starts a store delta, which the caller must collect.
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
  std::int64_t last_ended_us_ = 0, last_took_us_ = 0;  // of the last checkpoint that was written
  std::shared_ptr<Running> running_;
  std::uint64_t failures_ = 0;
  // These belong to the checkpoint thread.
  bool folding_ = false;  // a step is posted
  Status file_status_;    // after an error, nothing more is written and the next checkpoint fails
  std::map<LogId, std::uint64_t> changed_tails_;  // since the last delta
};

}  // namespace queen::broker
