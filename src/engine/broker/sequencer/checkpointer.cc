#include "broker/sequencer/checkpointer.h"

#include <algorithm>

#include "store/schema/keys.h"
#include "store/schema/rows.h"

namespace queen::broker {

using store::Keyspace;

namespace {
constexpr std::uint64_t kFailuresPerLine = 60;
// A checkpoint begins once checkpoint_memory_bytes() of the store's changes reaches this size.
constexpr std::uint64_t kCheckpointDueBytes = 64 << 20;
constexpr int kFinalFoldStepsMax = 8;

// Estimates the memory that a checkpoint of `changes` takes. A changed row exists up to four times: as a
// dirty key, in the delta, and twice over in LMDB's new pages, which are half full. Each row also needs a
// header, a checksum and an entry for sorting.
std::uint64_t checkpoint_memory_bytes(store::TableSize changes) {
  return 4 * changes.bytes + 80 * changes.rows;
}

// A failed checkpoint is retried only after a lack of space or file descriptors. After any other error a sync
// may have failed, and a retry could then succeed although data was lost.
bool checkpoint_may_retry(const Error& error) {
  return error.code == Errc::full || error.code == Errc::busy;
}
}  // namespace

Checkpointer::Checkpointer(store::Store& store, store::CheckpointFile& file, qlog::QueueLogs& logs,
                           Executor& apply, Executor& writer, std::function<void(Error)> failed, Logger log,
                           CrashPoints* crash_points)
    : store_(store),
      file_(file),
      logs_(logs),
      apply_(apply),
      writer_(writer),
      failed_(std::move(failed)),
      log_(std::move(log)),
      crash_points_(crash_points) {}

void Checkpointer::start(EntryIndex durable) {
  durable_ = durable.value;
  applied_ = durable.value;
}

void Checkpointer::applied(EntryIndex index, const std::vector<LogId>& logs, std::uint64_t bytes) {
  applied_ = index.value;
  bytes_since_ += bytes;
  for (const LogId log : logs) changed_tails_[log] = index.value;
}

bool Checkpointer::over_budget() const {
  return memory_budget_ && !last_failed_ && checkpoint_memory_bytes(store_.changes()) >= memory_budget_();
}

bool Checkpointer::due() const {
  return over_budget() || (!last_failed_ && checkpoint_memory_bytes(store_.changes()) >= kCheckpointDueBytes);
}

// Returns whether a new checkpoint would be the same as the last one. The rows of a checkpoint that failed to
// be written count as a change, because they are in no checkpoint.
bool Checkpointer::nothing_changed() const {
  return applied_ == durable_.load(std::memory_order_relaxed) && !logs_.files_changed() &&
         checkpoints_begun() == checkpoints_durable();
}

Checkpointer::Running Checkpointer::begin_delta() {
  // Increment the count of begun checkpoints before reading any state. A thread that changes the state and
  // then sees the old count in checkpoints_begun() relies on this checkpoint to include its change.
  const std::uint64_t number = checkpoints_begun_.fetch_add(1, std::memory_order_acq_rel) + 1;
  const auto files = logs_.take_changed_files();
  const auto store_lock = store_.write_lock();
  put_log_rows(files);
  bytes_since_ = 0;
  store_.begin_delta();
  return {.delta = {}, .index = applied_, .number = number, .status = {}};
}

// Puts into the store what recovery must know about the logs: the applied index, and each log's files and
// last entry. Entries are applied only after their fsync, so the logs are durable through applied_.
void Checkpointer::put_log_rows(const std::vector<qlog::LogFiles>& files) {
  store_.put(Keyspace::meta, store::kMetaDurableIndex, store::encode_meta_u64(applied_));
  store_.put(Keyspace::meta, store::kMetaQlogDurableIndex, store::encode_meta_u64(applied_));
  for (const auto& [log, ids] : files) {
    if (ids) {
      store_.put(Keyspace::meta, store::meta_qlog_files(log), store::encode_meta_u32_list(*ids));
      continue;
    }
    store_.erase(Keyspace::meta, store::meta_qlog_files(log));
    store_.erase(Keyspace::meta, store::meta_qlog_tail(log));
  }
  // Store the index of each log's last entry. This must follow the loop above, which erases the rows of
  // removed logs, because such a log may since have been created again.
  for (const auto& [log, tail] : changed_tails_)
    store_.put(Keyspace::meta, store::meta_qlog_tail(log), store::encode_meta_u64(tail));
  changed_tails_.clear();
}

Status Checkpointer::write(const store::Delta& delta) {
  if (!file_status_) return file_status_;
  reach_point(crash_points_, CrashPoint::durable_files_synced);
  if (auto status = file_.write(delta); !status) {
    if (!checkpoint_may_retry(status.error())) file_status_ = status;
    return status;
  }
  reach_point(crash_points_, CrashPoint::durable_store_committed);
  return {};
}

// Moves rows from the checkpoint file's journal into its tables. Each task moves only some of them, so that
// the next checkpoint does not wait for the whole journal.
void Checkpointer::fold() {
  if (!file_status_) return;
  const auto stepped = file_.fold(store::CheckpointFile::Fold::if_due);
  folding_ = stepped.value_or(false);
  if (folding_) writer_.post_after(0, [this] { fold(); });
  if (stepped || checkpoint_may_retry(stepped.error())) return;
  log_.error("store_fold_failed", {{"reason", stepped.error().what}});
  file_status_ = stepped.error();
}

void Checkpointer::begin() {
  if (running_ || nothing_changed()) return;
  const std::int64_t started = apply_.clock().mono_us();
  running_ = std::make_shared<Running>(begin_delta());
  writer_.post([this, running = running_, started]() mutable {
    running->delta = store_.collect_delta();
    running->status = write(running->delta);
    apply_.post([this, written = std::move(running), started] {
      done(*written, *written->status, started);
      if (ended_) ended_();
    });
    if (!folding_) fold();
  });
}

void Checkpointer::begin_periodic(std::int64_t interval_us) {
  const std::int64_t pause_us = std::min(4 * last_took_us_, 10 * interval_us);
  if (apply_.clock().mono_us() >= last_ended_us_ + pause_us) begin();
}

void Checkpointer::done(Running& running, const Status& status, std::int64_t started_us) {
  const auto held = std::move(running_);  // keeps `running` alive
  last_failed_ = !status;

  if (status) {
    durable_.store(running.index, std::memory_order_release);
    checkpoints_durable_.store(running.number, std::memory_order_release);
    last_ended_us_ = apply_.clock().mono_us();
    last_took_us_ = last_ended_us_ - started_us;
    log_.debug("checkpoint",
               {{"index", running.index}, {"rows", running.delta.count()}, {"ms", last_took_us_ / 1000}});
    return;
  }

  {
    const auto store_lock = store_.write_lock();
    store_.requeue_delta(std::move(running.delta));
  }

  const bool full = status.error().code == Errc::full;
  if (checkpoint_may_retry(status.error())) {
    // The failed checkpoint loses nothing, because the logs have every entry. The next periodic checkpoint
    // retries, when space or file descriptors may be available.
    if (failures_++ % kFailuresPerLine == 0)
      log_.warn(full ? "checkpoint_volume_full" : "checkpoint_deferred", {{"reason", status.error().what}});
    // Report a full volume only if a system call failed. Without an errno, LMDB has reached its own size
    // limit (the map size), and freeing disk space would not help.
    if (full && volume_full_ && status.error().sys_errno != 0) volume_full_();
    return;
  }

  failed_(status.error());
}

Status Checkpointer::finish() {
  // The executors have stopped, so an outstanding checkpoint has either run completely or never started.
  // Handle its result in the first case; in the second, put its rows back for the final checkpoint.
  if (running_ && running_->status) {
    done(*running_, *running_->status, 0);
  } else if (std::exchange(running_, nullptr)) {
    store::Delta unwritten = store_.collect_delta();
    const auto store_lock = store_.write_lock();
    store_.requeue_delta(std::move(unwritten));
  }

  if (!file_status_) return file_status_;
  if (!nothing_changed()) {
    Running last = begin_delta();
    last.delta = store_.collect_delta();
    if (auto status = write(last.delta); !status) return status;
    durable_.store(last.index, std::memory_order_release);
    checkpoints_durable_.store(last.number, std::memory_order_release);
  }

  for (int step = 0; step < kFinalFoldStepsMax; ++step) {
    const auto stepped = file_.fold(store::CheckpointFile::Fold::now);
    if (!stepped && !checkpoint_may_retry(stepped.error())) return stepped.error();
    if (!stepped.value_or(false)) break;
  }
  return {};
}

}  // namespace queen::broker
