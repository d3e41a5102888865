// Group commit: makes many entries durable with one write and one fdatasync for each log that they touch.
//
// A sync takes far longer than a write, so the work has two stages that overlap. The writer calls
// write_group(), which encodes a group into one buffer per log and writes the buffers. The syncer calls
// sync() for each group in order, and only then may the group's entries be acknowledged.
//
//   writer   | write 1-3 | write 4-9 |            | write 10-12 |
//   syncer               | sync 1-3               | sync 4-9              | sync 10-12 |
//   synced_index()                                3                       9            12
//
// The logs are written independently, so a crash can leave any subset of the unsynced bytes: entry 7 may be
// complete while entry 5 lacks a part. Recovery (log_set/recovery.cc) keeps the entries before the first
// incomplete one, and relies on these rules:
//
// 1. Groups are synced in order. Every entry before an acknowledged one is therefore complete too.
// 2. Each part says how many parts its entry has, so that a missing part is noticed, and what synced_index()
//    was when it was written, so that damage to synced entries is not mistaken for a torn write.
// 3. A file is sealed only when its entries are synced in all logs. Otherwise entry 5 could be in a sealed
//    file of one log and torn in another, and recovery would have to refuse an ordinary crash as damage.
// 4. A file is listed in the manifest or the checkpoint before it gets a record, so that its loss is noticed.
// 5. A group that fails for lack of space or descriptors is durably removed from all of its logs. Its indexes
//    are used again, and a crash must not mix the old parts with the new ones.
//
// Any other error poisons the logs, and the node stops. A failed sync is never retried: the kernel may have
// dropped the dirty pages and reports that only once, so a second sync could succeed without the data.
#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/invariant.h"
#include "base/reuse.h"
#include "base/small_vector.h"
#include "qlog/format/file_scan.h"
#include "qlog/log_set/queue_logs_impl.h"

namespace queen::qlog::detail {
namespace {

// Write buffers up to this size are reused for the next group commit; larger ones are freed.
constexpr std::size_t kBufferKeptBytes = 4ULL << 20;
// A group commit writes its logs in *slices*: sets of logs that are written at the same time. The size of a
// slice bounds the open descriptors while one group is being written, a second awaits its sync and a third is
// being synced.
constexpr std::size_t kSliceMin = 16, kSliceUncached = 128;

std::size_t slice_of(std::uint32_t fd_cache) {
  return fd_cache == 0 ? kSliceUncached : std::max<std::size_t>(fd_cache / 2, kSliceMin);
}

constexpr std::size_t kLogsInline = 4;  // logs that fit without an allocation; most commits touch only one

// Calls `run` for all items in parallel, and waits.
void run_each(ParallelRunner& runner, auto& items, const auto& run) {
  if (items.empty()) return;
  if (items.size() == 1) return run(items.front());
  std::vector<UniqueFunction<void()>> tasks;
  tasks.reserve(items.size());
  for (auto& item : items) tasks.emplace_back([&run, &item] { run(item); });
  runner.run_all(std::move(tasks));
}

// Returns whether the logs remain writable after this error.
bool is_recoverable(const Error& error) {
  return error.code == Errc::full || error.code == Errc::busy;
}

std::size_t record_bytes(const EntryToWrite& entry, const MessageToWrite& message) {
  return kRecordFixedBytes + message.hashes.size() + message.payload.size() + entry.stamp.bytes();
}

// Returns how many bytes a large entry adds to each log's write buffer, so that the space can be reserved at
// once. Returns an empty map for a small entry, which needs no reservation.
std::map<LogId, std::size_t> large_writes(const EntryToWrite& entry) {
  std::size_t total = 0;
  for (const auto& message : entry.messages) total += record_bytes(entry, message);
  std::map<LogId, std::size_t> bytes;
  if (total <= kBufferKeptBytes) return bytes;
  // Start with room for a stub, the short record that stands for the entry in all logs but the first.
  for (const LogId log : entry.touched) bytes[log] = 2 * kRecordFixedBytes;
  bytes[entry.touched.front()] += entry.entry.size();
  for (const auto& message : entry.messages) bytes[message.log] += record_bytes(entry, message);
  return bytes;
}

Error too_long(EntryIndex index, const char* what, std::size_t bytes) {
  return {Errc::invalid, fmt::format("entry {}: a {} record of {} bytes is above the limit of {}",
                                     index.value, what, bytes, kRecordBytesMax)};
}

}  // namespace

QueueLogsImpl::QueueLogsImpl(std::unique_ptr<SharedState> shared, ParallelRunner& runner, Recovered recovered)
    : shared_(std::move(shared)),
      runner_(runner),
      report_(std::move(recovered.report)),
      layout_(recovered.layout),
      durable_index_(recovered.durable_index),
      appends_of_(std::move(recovered.appends_of)),
      logs_(std::move(recovered.logs)),
      last_index_(report_.last_index),
      synced_index_(report_.last_index),
      changed_files_(std::move(recovered.changed_files)),
      replay_(std::move(recovered.replay)) {}

Error QueueLogsImpl::poison(Error cause) {
  if (poisoned_.exchange(true)) return cause;
  shared_->log.error("qlog_failed", {{"cause", cause.what}});
  return {Errc::unavailable, "queue log failed: " + cause.what, cause.sys_errno};
}

Status QueueLogsImpl::check_not_poisoned() const {
  if (!poisoned_) return {};
  return Error{Errc::unavailable, "the queue logs are closed or have failed and accept no more writes"};
}

std::shared_ptr<Log> QueueLogsImpl::find(LogId log) const {
  const SharedLock guard(logs_mutex_);
  const auto found = logs_.find(log);
  return found == logs_.end() ? nullptr : found->second;
}

std::vector<std::shared_ptr<Log>> QueueLogsImpl::all_logs() const {
  const SharedLock guard(logs_mutex_);
  std::vector<std::shared_ptr<Log>> all;
  all.reserve(logs_.size());
  for (const auto& [id, log] : logs_) all.push_back(log);
  return all;
}

Status QueueLogsImpl::lock_log(LogBatch& batch, LogId id, const EntryToWrite& first) {
  INVARIANT(!batch.log_lock.owns_lock(), "the batch for log {} has the lock of an earlier group", id.value);
  INVARIANT(batch.bytes.empty(), "the batch for log {} has {} bytes of an earlier group", id.value,
            batch.bytes.size());
  INVARIANT(batch.index.empty(), "the batch for log {} has {} records of an earlier group", id.value,
            batch.index.size());

  batch.log = find(id);
  if (batch.log) {
    batch.log_lock = std::unique_lock(batch.log->log_lock());
    if (!batch.locked().removed()) {
      if (batch.locked().cancel_removal()) mark_changed(id);
      return {};
    }
    // The log was removed while this thread waited for the lock, so recreate it.
    batch.log_lock.unlock();
  }

  batch.log = std::make_shared<Log>(*shared_, id, LogState{});
  batch.log_lock = std::unique_lock(batch.log->log_lock());
  if (auto done = batch.locked().create(first.index.value, first.now_us); !done) return done;
  {
    const MutexLock guard(logs_mutex_);
    logs_.insert_or_assign(id, batch.log);
  }
  mark_changed(id);
  return {};
}

Status QueueLogsImpl::check_group(std::span<const EntryToWrite> group) const {
  std::uint64_t index = last_index_;
  for (const auto& entry : group) {
    INVARIANT(entry.index.value == ++index, "entry {} written at index {}", entry.index.value, index);
    INVARIANT(!entry.touched.empty(), "entry {} touches no log", index);
    INVARIANT(std::ranges::adjacent_find(entry.touched, std::greater_equal{}) == entry.touched.end(),
              "entry {}: touched logs do not ascend", index);

    if (kRecordLengthMin + entry.entry.size() + entry.stamp.bytes() > kRecordBytesMax)
      return too_long(entry.index, "entry", entry.entry.size());
    for (const auto& message : entry.messages) {
      INVARIANT(std::ranges::binary_search(entry.touched, message.log),
                "entry {}: log {} is not in its touched list", index, message.log.value);
      INVARIANT(AppendIds{message.hashes}.has_count(message.count), "entry {}: {} bytes of hashes for {}",
                index, message.hashes.size(), message.count);
      if (record_bytes(entry, message) - sizeof(std::uint32_t) > kRecordBytesMax)
        return too_long(entry.index, "message", record_bytes(entry, message));
    }
  }
  return {};
}

QueueLogsImpl::LogBatch& QueueLogsImpl::batch_for(LogId log) {
  const auto found = std::ranges::lower_bound(group_logs_, log);
  INVARIANT(found != group_logs_.end() && *found == log, "log {} is not in the group", log.value);
  return batches_[static_cast<std::size_t>(found - group_logs_.begin())];
}

// Locks every log that the entries of `group` touch, before anything is written. Creates missing logs, and
// starts a new file in those whose active file is full.
Status QueueLogsImpl::prepare_logs(std::span<const EntryToWrite> group) {
  batches_used_ = 0;
  clear_for_reuse(group_logs_);
  for (const auto& entry : group)
    group_logs_.insert(group_logs_.end(), entry.touched.begin(), entry.touched.end());
  std::ranges::sort(group_logs_);
  group_logs_.erase(std::ranges::unique(group_logs_).begin(), group_logs_.end());

  for (const LogId id : group_logs_) {
    if (batches_used_ == batches_.size()) batches_.emplace_back();
    if (auto done = lock_log(batches_[batches_used_++], id, group.front()); !done) return done;
  }

  if (auto done = roll_full_logs(group.front()); !done) return done;
  return add_to_manifest();
}

// Adds the active files to be written to the manifest, the list of files that recovery expects, unless it or
// the checkpoint already has them. One sync covers all of them.
Status QueueLogsImpl::add_to_manifest() {
  const auto batches = std::span(batches_).first(batches_used_);
  std::vector<FileKey> files;
  for (const LogBatch& batch : batches)
    if (!batch.locked().is_tracked()) files.push_back(batch.locked().active_key());
  if (files.empty()) return {};
  if (auto done = manifest_.add(files); !done) return done;
  for (const LogBatch& batch : batches) batch.locked().set_tracked(true);
  return {};
}

Status QueueLogsImpl::roll_full_logs(const EntryToWrite& first) {
  bool synced = false;
  for (LogBatch& batch : std::span(batches_).first(batches_used_)) {
    if (!batch.locked().must_roll()) continue;
    // Starting a new file seals the old one, and recovery assumes that a sealed file's entries are synced in
    // all logs. So sync all logs first. Do not wait for the syncer task to do it, because it may need this
    // same thread.
    if (!synced) {
      if (auto done = sync_logs(all_logs()); !done) return done;
    }
    synced = true;
    if (auto done = batch.locked().roll(first.index.value, first.now_us); !done) return done;
    mark_changed(batch.log->id());
  }
  return {};
}

void QueueLogsImpl::encode_message(const EntryToWrite& entry, const MessageToWrite& message) {
  LogBatch& batch = batch_for(message.log);
  const Record record{.kind = RecordKind::message,
                      .compressed = message.compressed,
                      .seq = entry.index.value,
                      .pid = message.pid.value,
                      .base_offset = message.base_offset,
                      .count = message.count,
                      .created_at = message.created_at,
                      .body = {},
                      .batch = AppendIds{message.hashes}.is_batch(),
                      .stamp = entry.stamp};
  batch.index.push_back(index_record_of(record, batch.bytes.size(), record_bytes(entry, message)));
  append_record(batch.bytes, record, message.hashes, message.payload);
}

// Appends an entry's record, or the stub that stands for it, to one log's buffer. The record also notes which
// entry was last synced, as a distance. Recovery can thus tell whether an incomplete entry had been synced,
// and so is damaged, or is only a torn write.
void QueueLogsImpl::encode_part(LogId log, Record record, BytesView body) {
  LogBatch& batch = batch_for(log);
  const std::uint64_t distance = record.seq - synced_index();
  if (distance <= UINT32_MAX) record.count = static_cast<std::uint32_t>(distance);
  append_record(batch.bytes, record, body);
  batch.last_seq = record.seq;
}

void QueueLogsImpl::encode(const EntryToWrite& entry) {
  // Reserve the space for a large entry at once. A buffer that grew by reallocation would briefly need twice
  // its size.
  for (const auto& [log, bytes] : large_writes(entry)) {
    Bytes& buffer = batch_for(log).bytes;
    buffer.reserve(buffer.size() + bytes);
  }

  for (const auto& message : entry.messages) encode_message(entry, message);

  Record record{.kind = RecordKind::entry,
                .compressed = false,
                .seq = entry.index.value,
                .pid = entry.touched.size(),
                .base_offset = entry.term,
                .count = 0,
                .created_at = entry.now_us,
                .body = {},
                .stamp = entry.stamp};
  encode_part(entry.touched.front(), record, entry.entry);
  if (entry.touched.size() == 1) return;

  const bool copies = shared_->options.entry_copies;
  if (!copies) record.kind = RecordKind::entry_stub;
  const Bytes stub = copies ? Bytes() : encode_stub_body(entry.entry);
  for (const LogId log : std::span(entry.touched).subspan(1))
    encode_part(log, record, copies ? entry.entry : BytesView(stub));
}

// Writes the buffered records of a group commit to each log's file. A file stays open from its write to its
// sync, so that no writeback error is lost. If there are too many logs to keep open, they are therefore
// written and synced a few at a time.
Status QueueLogsImpl::write_batches() {
  INVARIANT(batches_used_ == group_logs_.size(), "{} of {} logs are locked", batches_used_,
            group_logs_.size());
  const auto batches = std::span(batches_).first(batches_used_);
  const std::size_t slice = slice_of(shared_->options.fd_cache);
  for (std::size_t at = 0; at < batches.size(); at += slice) {
    const auto current = batches.subspan(at, std::min(slice, batches.size() - at));
    if (auto done = write_slice(current); !done) return done;
    if (at + slice >= batches.size()) break;  // the caller's sync() syncs the last slice of logs
    if (auto done = sync_early(current); !done) return done;
  }
  return {};
}

Status QueueLogsImpl::sync_early(std::span<LogBatch> batches) {
  const MutexLock guard(sync_mutex_);
  run_each(runner_, batches, [](LogBatch& batch) { batch.written = batch.locked().sync_written(); });
  for (LogBatch& batch : batches)
    if (!batch.written) return batch.written;
  return {};
}

Status QueueLogsImpl::write_slice(std::span<LogBatch> batches) {
  // Open all files first, so that running out of descriptors does not leave only some of these logs written.
  for (LogBatch& batch : batches)
    if (auto done = batch.locked().open_to_write(); !done) return done;

  run_each(runner_, batches, [](LogBatch& batch) { batch.written = batch.locked().write(batch.bytes); });

  // If several writes failed, prefer any other error to "volume full", which the caller would treat as
  // recoverable.
  Status worst;
  for (LogBatch& batch : batches)
    if (!batch.written && (worst || worst.error().code == Errc::full)) worst = batch.written;
  return worst;
}

// Removes a failed group commit from every log that it touched, after running out of space or descriptors.
Error QueueLogsImpl::undo(Error cause) {
  INVARIANT(is_recoverable(cause), "a write is undone after {}", cause.what);
  // Rolling back syncs the file. The kernel reports a write error to only one sync, so without this lock a
  // concurrent sync() could miss the error and acknowledge earlier entries.
  const MutexLock guard(sync_mutex_);
  for (LogBatch& batch : std::span(batches_).first(batches_used_))
    if (auto done = batch.locked().roll_back(); !done) return poison(std::move(done).error());
  return cause;
}

Result<WrittenGroup> QueueLogsImpl::write_group(std::span<const EntryToWrite> group) {
  if (auto done = check_not_poisoned(); !done) return std::move(done).error();
  if (unfinished_truncation_)
    return Error{Errc::busy,
                 fmt::format("the truncation from entry {} has not finished", unfinished_truncation_->value)};
  INVARIANT(!group.empty(), "an empty group");
  if (auto done = check_group(group); !done) return std::move(done).error();

  auto written = lock_and_write(group);

  for (LogBatch& batch : std::span(batches_).first(batches_used_)) {
    if (batch.log_lock.owns_lock()) batch.log_lock.unlock();
    batch.log.reset();
    batch.written = {};
    clear_for_reuse(batch.bytes, kBufferKeptBytes);
    clear_for_reuse(batch.index);
  }
  return written;
}

Result<WrittenGroup> QueueLogsImpl::lock_and_write(std::span<const EntryToWrite> group) {
  if (auto done = prepare_logs(group); !done) {
    if (is_recoverable(done.error())) return std::move(done).error();
    return poison(std::move(done).error());
  }

  for (const auto& entry : group) encode(entry);
  if (auto done = write_batches(); !done) {
    if (!is_recoverable(done.error())) return poison(std::move(done).error());
    return undo(std::move(done).error());
  }
  reach_point(shared_->options.crash_points, CrashPoint::log_appended);

  WrittenGroup written{.logs = group_logs_};
  for (LogBatch& batch : std::span(batches_).first(batches_used_)) {
    batch.locked().publish(
        {.index = batch.index, .last_seq = batch.last_seq, .now_us = group.front().now_us});
    written.bytes += batch.bytes.size();
  }
  last_index_ = group.back().index.value;
  written.last_index = group.back().index.value;

  for (LogBatch& batch : std::span(batches_).first(batches_used_)) batch.locked().precreate();
  return written;
}

Status QueueLogsImpl::sync_logs(std::span<const std::shared_ptr<Log>> logs) {
  const MutexLock guard(sync_mutex_);
  if (auto done = check_not_poisoned(); !done) return done;

  struct Sync {
    Log* log;
    Status result;
  };
  SmallVector<Sync, kLogsInline> syncs;
  for (const auto& log : logs)
    if (log->has_unsynced()) syncs.push_back({log.get(), {}});

  run_each(runner_, syncs, [](Sync& one) { one.result = one.log->sync(); });
  for (Sync& one : syncs)
    if (!one.result) return poison(std::move(one.result).error());
  return {};
}

Status QueueLogsImpl::sync(const WrittenGroup& group) {
  SmallVector<std::shared_ptr<Log>, kLogsInline> logs;
  for (const LogId id : group.logs)
    if (auto log = find(id)) logs.push_back(std::move(log));
  Clock* const clock = shared_->options.clock;
  const std::int64_t started_us = clock != nullptr ? clock->mono_us() : 0;
  if (auto done = sync_logs({logs.data(), logs.size()}); !done) return done;
  if (clock != nullptr) sync_us_ += static_cast<std::uint64_t>(clock->mono_us() - started_us);
  ++syncs_;
  synced_index_.store(group.last_index, std::memory_order_release);
  reach_point(shared_->options.crash_points, CrashPoint::log_flushed);
  return {};
}

std::map<LogId, std::vector<std::uint32_t>> QueueLogsImpl::files() const {
  const SharedLock guard(logs_mutex_);
  std::map<LogId, std::vector<std::uint32_t>> all;
  for (const auto& [id, log] : logs_) all.emplace(id, log->listed_files());
  return all;
}

std::size_t QueueLogsImpl::file_count(LogId log) const {
  const auto found = find(log);
  return found ? found->listed_files().size() : 0;
}

std::vector<LogId> QueueLogsImpl::log_ids() const {
  std::vector<LogId> ids;
  {
    const SharedLock guard(logs_mutex_);
    ids.reserve(logs_.size());
    for (const auto& [id, log] : logs_) ids.push_back(id);
  }
  std::ranges::sort(ids);
  return ids;
}

void QueueLogsImpl::mark_changed(LogId log) {
  const MutexLock guard(changed_mutex_);
  changed_files_.insert(log);
}

bool QueueLogsImpl::files_changed() const {
  const MutexLock guard(changed_mutex_);
  return !changed_files_.empty();
}

std::vector<LogFiles> QueueLogsImpl::take_changed_files() {
  std::set<LogId> changed;
  {
    const MutexLock guard(changed_mutex_);
    changed.swap(changed_files_);
  }

  std::vector<LogFiles> files;
  files.reserve(changed.size());
  for (const LogId id : changed) {
    const auto log = find(id);
    files.push_back({id, std::nullopt});
    if (log && !log->removal_planned()) files.back().ids = log->listed_files();
  }
  return files;
}

void QueueLogsImpl::remove(Log& log) {
  INVARIANT(log.removed(), "log {} is dropped, but has its directory", log.id().value);
  std::shared_ptr<Log> held_until_unlocked;
  const MutexLock guard(logs_mutex_);
  const auto found = logs_.find(log.id());
  if (found == logs_.end() || found->second.get() != &log) return;
  held_until_unlocked = std::move(found->second);
  logs_.erase(found);
}

std::uint64_t QueueLogsImpl::bytes_on_disk() const {
  const SharedLock guard(logs_mutex_);
  std::uint64_t bytes = 0;
  for (const auto& [id, log] : logs_) bytes += log->bytes_on_disk();
  return bytes;
}

Status QueueLogsImpl::close() {
  const auto all = all_logs();
  if (auto done = sync_logs(all); !done) return done;
  for (const auto& log : all) {
    const MutexLock log_lock(log->log_lock());
    if (auto done = log->trim(); !done) return done;
  }
  poisoned_ = true;
  return {};
}

}  // namespace queen::qlog::detail
