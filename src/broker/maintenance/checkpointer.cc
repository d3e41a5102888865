#include "broker/maintenance/checkpointer.h"

#include <algorithm>

#include "store/schema/keys.h"
#include "store/schema/rows.h"

namespace queen::broker {

using store::Keyspace;

namespace {
constexpr std::uint64_t kFailuresPerLine = 60;
constexpr std::uint64_t kPageBytes = 4096;  // of LMDB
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

// The changed rows exist up to four times: as dirty keys, in the delta, and in LMDB's new pages, which are
// half full. LMDB also copies each existing page that it changes to the heap, which for scattered rows is the
// largest part.
bool Checkpointer::over_budget() const {
  if (!memory_budget_ || last_failed_) return false;
  const store::Store::Changes changes = store_.changes();
  const std::uint64_t rows = 4 * changes.bytes + changes.rows * sizeof(store::DeltaRow);
  return rows + std::min(changes.rows * kPageBytes, file_.usage().used_bytes) >= memory_budget_();
}

// A delta that failed to be written counts as a change, because its rows are in no checkpoint.
bool Checkpointer::nothing_changed() const {
  return applied_ == durable_.load(std::memory_order_relaxed) && !logs_.files_changed() &&
         checkpoints_begun() == checkpoints_durable();
}

Checkpointer::Running Checkpointer::begin_delta() {
  // Increment before reading any state: a caller that saw the old number relies on this delta to include its
  // earlier changes.
  const std::uint64_t number = checkpoints_begun_.fetch_add(1, std::memory_order_acq_rel) + 1;
  const auto files = logs_.take_changed_files();
  const auto store_lock = store_.write_lock();
  put_log_rows(files);
  bytes_since_ = 0;
  store_.begin_delta();
  return {.delta = {}, .index = applied_, .number = number, .status = {}};
}

// Entries are applied only after their fsync, so the logs are durable through applied_.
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
  // This follows the removals, because a removed log may have been written to again.
  for (const auto& [log, tail] : changed_tails_)
    store_.put(Keyspace::meta, store::meta_qlog_tail(log), store::encode_meta_u64(tail));
  changed_tails_.clear();
}

Status Checkpointer::write(const store::Delta& delta) {
  reach_point(crash_points_, CrashPoint::durable_files_synced);
  if (auto status = file_.write(delta); !status) return status;
  reach_point(crash_points_, CrashPoint::durable_store_committed);
  return {};
}

void Checkpointer::begin() {
  if (busy_ || nothing_changed()) return;
  busy_ = true;
  const std::int64_t started = apply_.clock().mono_us();
  running_ = std::make_shared<Running>(begin_delta());
  writer_.post([this, running = running_, started] {
    running->delta = store_.collect_delta();
    running->status = write(running->delta);
    apply_.post([this, running, started] {
      done(*running, *running->status, started);
      if (ended_) ended_();
    });
  });
}

void Checkpointer::begin_periodic(std::int64_t interval_us) {
  const std::int64_t pause_us = std::min(4 * last_took_us_, 10 * interval_us);
  if (apply_.clock().mono_us() >= last_ended_us_ + pause_us) begin();
}

void Checkpointer::done(const Running& running, const Status& status, std::int64_t started_us) {
  const auto held = std::move(running_);  // keeps `running` alive
  busy_ = false;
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
    store_.requeue_delta(running.delta);
  }
  const bool full = status.error().code == Errc::full;
  if (full || status.error().code == Errc::busy) {
    // The logs have every entry. Retry on the next tick, when space or descriptors may be available.
    if (failures_++ % kFailuresPerLine == 0)
      log_.warn(full ? "checkpoint_volume_full" : "checkpoint_deferred", {{"reason", status.error().what}});
    // Without an errno it is the LMDB map that is full, not the volume.
    if (full && volume_full_ && status.error().sys_errno != 0) volume_full_();
    return;
  }
  failed_(status.error());
}

Status Checkpointer::finish() {
  // A checkpoint that was pending when the executors stopped has either run completely or not at all.
  if (busy_ && !running_->status) running_->delta = store_.collect_delta();
  if (busy_) {
    const Status tried = running_->status.value_or(Error{Errc::full, "stopped before it was written"});
    done(*running_, tried, 0);
    // A failed sync must not be retried: the retry could succeed although data was lost.
    if (!tried && tried.error().code != Errc::full && tried.error().code != Errc::busy) return tried;
  }
  if (nothing_changed()) return {};
  Running last = begin_delta();
  last.delta = store_.collect_delta();
  if (auto status = write(last.delta); !status) return status;
  durable_.store(last.index, std::memory_order_release);
  checkpoints_durable_.store(last.number, std::memory_order_release);
  return {};
}

}  // namespace queen::broker
