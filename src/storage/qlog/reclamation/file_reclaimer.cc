#include "qlog/reclamation/file_reclaimer.h"

#include <algorithm>

#include "base/invariant.h"
#include "qlog/format/paths.h"
#include "qlog/log/record_read.h"

namespace queen::qlog::detail {
namespace {

constexpr std::size_t kSampleRecords = 32;

// The copy of a log file's live records is synced after this many bytes, so that the writer's syncs never
// queue behind a whole file of dirty pages.
constexpr std::size_t kPieceBytes = 4ULL << 20;

// Appends live records to the new file that will replace a partly expired log file, and builds the new file's
// index.
class Copier {
 public:
  Copier(disk::File& to, IndexFile& index) : to_(to), index_(index) {}

  Status put(BytesView bytes) {
    buffer_.append(bytes);
    return buffer_.size() < kPieceBytes ? Status{} : flush();
  }
  Status put_record(const IndexRecord& at, BytesView bytes) {
    index_.records.push_back(at);
    index_.records.back().position = written_ + buffer_.size();
    return put(bytes);
  }
  Status flush() {
    if (auto done = to_.pwrite(written_, buffer_); !done) return done;
    written_ += buffer_.size();
    index_.file_bytes = written_;
    buffer_.clear();
    return to_.sync();
  }

 private:
  disk::File& to_;
  IndexFile& index_;
  Bytes buffer_;
  std::uint64_t written_ = 0;
};

Status copy_records(SharedState& shared, const FileKey& from, const std::vector<IndexRecord>& live,
                    const std::function<bool()>& should_continue, Copier& copier) {
  for (const auto& at : live) {
    if (!should_continue()) return Error{Errc::unavailable, "cancelled because the node is stopping"};
    const auto read = read_record(shared, from, at);
    if (!read) return report_if_corrupt(shared, from, at, read.error());
    if (auto done = copier.put_record(at, *read->buffer); !done) return done;
  }
  return copier.flush();
}

constexpr std::int64_t kPassUs = 200'000;
// The delay before reclamation examines the same log file again.
constexpr std::int64_t kRecheckUs = 5'000'000;
// Before a file is scanned for expired records again, reclamation waits this long for each partition with
// live records in it. Looking up a partition takes about a microsecond, so the scans of a file use at most 1%
// of a core.
constexpr std::int64_t kRecheckUsPerPartition = 100;
// A file is scanned this often even if none of its records was reported as expired, in case a report was
// missed.
constexpr std::int64_t kRecheckUnchangedUs = 6 * 3'600'000'000LL;
constexpr std::int64_t kRecheckAfterFailureUs = 60'000'000;
// Limits the average rewrite rate. Otherwise retention that expires a large file one message at a time would
// copy the remainder after every message.
constexpr std::int64_t kCopyBytesPerSecond = 16LL << 20;
constexpr double kSharedLogDeadPct = 50;

}  // namespace

LivenessScan::LivenessScan(LogId log, SealedFile file, std::shared_ptr<const SealedIndex> index,
                           std::size_t dead_prefix)
    : log_(log),
      file_(file),
      index_(std::move(index)),
      dead_prefix_(dead_prefix),
      at_(dead_prefix),
      any_dead_(dead_prefix > 0) {}

bool LivenessScan::expired(const IndexRecord& record,
                           const std::optional<ReclamationHost::Partition>& partition) const {
  return !partition || partition->log != log_ || record.end <= partition->txns_start;
}

double LivenessScan::sample_dead_pct(ReclamationHost& host, ReclaimBudget& budget) const {
  const std::size_t left = index_->count() - dead_prefix_;
  const std::size_t count = std::min(kSampleRecords, left);
  // If the budget of partition lookups is too low for a full sample, report the file as 100% dead, which
  // makes the caller start an exact scan. That scan can be resumed with the next budget, whereas a smaller
  // sample could miss the dead records every time.
  if (count == 0 || count > budget.lookups_left) return 100;

  std::vector<IndexRecord> sample;
  std::vector<Pid> pids;
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t at = dead_prefix_ + i * left / count;
    sample.push_back(index_->at(at));
    pids.push_back({sample.back().pid});
  }
  const auto partitions = host.look_up(pids);
  budget.lookups_left -= count;
  INVARIANT(partitions.size() == count, "{} results for {} partitions", partitions.size(), count);

  std::size_t dead_of_sample = 0;
  // Count expired records as dead, even if a lease or a dead letter may still need them. That is safe because
  // the estimate only decides whether the file gets an exact scan.
  for (std::size_t i = 0; i < count; ++i)
    if (expired(sample[i], partitions[i])) ++dead_of_sample;
  const double estimated = static_cast<double>(dead_of_sample * left) / static_cast<double>(count);
  return 100.0 * (static_cast<double>(dead_prefix_) + estimated) / static_cast<double>(index_->count());
}

std::vector<LivenessScan::Run> LivenessScan::next_runs(std::size_t limit) const {
  std::vector<Run> runs;
  for (std::size_t at = at_; at < index_->count() && runs.size() < limit;) {
    Run run{.pid = {index_->at(at).pid}, .from = at, .to = at, .dead_to = at};
    run.to = index_->partition_point(at, index_->count(),
                                     [&](const IndexRecord& record) { return record.pid == run.pid.value; });
    at = run.to;
    runs.push_back(run);
  }
  return runs;
}

bool LivenessScan::advance(ReclamationHost& host, ReclaimBudget& budget) {
  while (at_ < index_->count()) {
    if (budget.spent()) return false;

    const auto runs = next_runs(std::min(budget.lookups_at_once, budget.lookups_left));
    std::vector<Pid> pids;
    pids.reserve(runs.size());
    for (const auto& run : runs) pids.push_back(run.pid);
    const auto partitions = host.look_up(pids);
    INVARIANT(!runs.empty(), "the scan of file {} is stuck at record {}", file_.id, at_);
    INVARIANT(partitions.size() == runs.size(), "{} results for {} partitions", partitions.size(),
              runs.size());
    budget.lookups_left -= pids.size();

    for (std::size_t i = 0; i < runs.size(); ++i) classify(host, runs[i], partitions[i]);
    at_ = runs.back().to;
  }
  return true;
}

std::vector<LivenessScan::Run> LivenessScan::pinned(ReclamationHost& host, const Run& run) const {
  std::vector<Run> records;
  std::size_t at = run.from;
  for (const std::uint64_t offset :
       host.pinned_offsets(run.pid, index_->at(run.from).base_offset, index_->at(run.dead_to - 1).end)) {
    at = index_->partition_point(at, run.dead_to,
                                 [&](const IndexRecord& record) { return record.end <= offset; });
    if (at == run.dead_to || index_->at(at).base_offset > offset) continue;
    records.push_back({.pid = run.pid, .from = at, .to = at + 1, .dead_to = at});
    ++at;
  }
  return records;
}

void LivenessScan::classify(ReclamationHost& host, Run run,
                            const std::optional<ReclamationHost::Partition>& partition) {
  run.dead_to = index_->partition_point(
      run.from, run.to, [&](const IndexRecord& record) { return expired(record, partition); });
  const bool may_be_pinned =
      run.dead_to > run.from && partition && partition->log == log_ && partition->has_pins;
  const std::vector<Run> pins = may_be_pinned ? pinned(host, run) : std::vector<Run>();

  any_dead_ = any_dead_ || run.dead_to - run.from > pins.size();
  if (dead_prefix_ == run.from) dead_prefix_ = pins.empty() ? run.dead_to : pins.front().from;
  alive_.insert(alive_.end(), pins.begin(), pins.end());
  any_pinned_ = any_pinned_ || !pins.empty();

  if (run.dead_to == run.to) return;
  alive_.push_back(run);
  oldest_live_us_ = std::min(oldest_live_us_, index_->at(run.dead_to).created_at);
}

double LivenessScan::dead_pct() const {
  std::uint64_t total = 0, alive = 0;
  index_->for_each(0, index_->count(), [&](const IndexRecord& record) { total += record.length; });
  for (const auto& run : alive_)
    index_->for_each(run.dead_to, run.to, [&](const IndexRecord& record) { alive += record.length; });
  return total == 0 ? 0 : 100.0 * static_cast<double>(total - alive) / static_cast<double>(total);
}

bool LivenessScan::has_unindexed_records() const {
  std::uint64_t bytes = kFileHeaderBytes;
  index_->for_each(0, index_->count(), [&](const IndexRecord& record) { bytes += record.length; });
  return bytes < file_.bytes;
}

std::vector<IndexRecord> LivenessScan::live() const {
  std::vector<IndexRecord> records;
  for (const auto& run : alive_)
    index_->for_each(run.dead_to, run.to, [&](const IndexRecord& record) { records.push_back(record); });
  std::ranges::sort(records, {}, &IndexRecord::position);
  return records;
}

Result<Rewrite> copy_live(SharedState& shared, LogId log, const SealedFile& file,
                          const std::vector<IndexRecord>& live,
                          const std::function<bool()>& should_continue) {
  const std::string path = rewrite_path(shared.options.directory, log, file.id);
  auto opened = shared.disk.open(path, disk::Open::create);
  if (!opened) return std::move(opened).error();

  IndexFile index{.file_id = file.id, .file_bytes = 0, .records = {}};
  index.records.reserve(live.size());
  Copier copier(**opened, index);
  FileHeader header{.file_id = file.id, .first_seq = file.first_seq, .sealed_bytes = kFileHeaderBytes};
  for (const IndexRecord& record : live) header.sealed_bytes += record.length;

  auto done = (*opened)->truncate(0);
  if (done) done = copier.put(encode_file_header(header));
  if (done) done = copy_records(shared, {log, file.id, file.generation}, live, should_continue, copier);
  if (!done) {
    ignore(shared.disk.remove_file(path), "a leftover is removed at the next open");
    return std::move(done).error();
  }
  INVARIANT(index.file_bytes == header.sealed_bytes, "the copy of file {} has {} bytes, and its seal says {}",
            file.id, index.file_bytes, header.sealed_bytes);
  INVARIANT(index.records.size() == live.size(), "the copy of file {} has {} of {} records", file.id,
            index.records.size(), live.size());

  sort_records(index.records);
  SealedFile fresh = file;
  fresh.bytes = index.file_bytes;
  fresh.generation = shared.next_generation();
  return Rewrite{
      .log = log, .old = file, .fresh = fresh, .file = std::move(*opened), .index = encode_index_file(index)};
}

bool publish_copy(SharedState& shared, Log& log, const Rewrite& rewrite) {
  if (!log.log_lock().try_lock()) return false;
  const MutexLock log_lock(log.log_lock(), std::adopt_lock);
  shared.pin(log.key_of(rewrite.fresh), rewrite.file);
  log.replace(rewrite.fresh, rewrite.index);
  return true;
}

Status rename_copy(SharedState& shared, const Rewrite& rewrite) {
  const std::string& root = shared.options.directory;
  const std::uint32_t id = rewrite.old.id;
  // Write the index of the rewritten file. If that fails, the old index no longer matches the file and is
  // rebuilt on first use.
  ignore(disk::replace_file(shared.disk, index_path(root, rewrite.log, id), rewrite.index),
         "the index is rebuilt on demand");
  auto done = shared.disk.rename(rewrite_path(root, rewrite.log, id), record_file(root, rewrite.log, id));
  if (!done) return done;

  shared.files.insert({rewrite.log, id, rewrite.fresh.generation}, rewrite.file, 1);
  shared.pin({}, nullptr);
  // Drop the in-memory index; from now on it is loaded from disk.
  shared.indexes.erase({rewrite.log, id, rewrite.fresh.generation});

  // If the directory cannot be synced, a crash may undo the rename and restore the old log file. That is
  // harmless, because the old file has every record of its rewritten copy.
  return shared.disk.sync_dir(log_directory(root, rewrite.log));
}

FileReclaimer::FileReclaimer(QueueLogsImpl& logs, ReclamationHost& host, const ReclamationSettings& settings)
    : logs_(logs), host_(host), settings_(settings), bounds_(logs.shared().options.bounds) {
  for (const LogId id : logs_.log_ids())
    if (const auto log = logs_.find(id))
      for (const auto file : log->obsolete_files()) unlisted_.emplace_back(id, file);
}

double FileReclaimer::min_dead_pct() const {
  return settings_.min_dead_pct.value_or(logs_.layout().shards > 0 ? kSharedLogDeadPct : 0);
}

ReclaimReport FileReclaimer::pass() {
  report_ = {};
  budget_ = {.lookups_left = bounds_.reclaim_lookups,
             .lookups_at_once = bounds_.reclaim_lookups_at_once,
             .deadline_us = now() + kPassUs,
             .clock = settings_.clock};
  if (!settings_.reclaim || stopped()) return report_;

  for (const auto& key : std::exchange(dropped_, {})) logs_.shared().drop(key);
  hide_obsolete();
  unlink_obsolete();
  finish_copy();

  if (finish_scan()) {
    apply_releases();
    examine_unlisted();
    walk();
  }

  report_.lookups = bounds_.reclaim_lookups - budget_.lookups_left;
  return report_;
}

// Prepares to unlink the log files that have no live records and that the durable checkpoint no longer lists.
// Removes them from the list of files that recovery expects, and hides them from readers.
void FileReclaimer::hide_obsolete() {
  const std::uint64_t durable = host_.checkpoints_durable();
  std::unordered_map<LogId, std::vector<std::uint32_t>> due;
  std::vector<FileKey> keys;
  for (const auto& obsolete : obsolete_) {
    if (obsolete.hidden || obsolete.checkpoints_begun >= durable) continue;
    due[obsolete.log].push_back(obsolete.file.id);
    keys.push_back({obsolete.log, obsolete.file.id});
  }
  if (keys.empty()) return;

  if (auto done = logs_.manifest().remove(keys); !done)
    return logs_.shared().log.warn("unlink_failed", {{"error", done.error().what}});

  for (const auto& [id, files] : due) {
    if (const auto log = logs_.find(id)) {
      if (!log->log_lock().try_lock()) continue;
      const MutexLock log_lock(log->log_lock(), std::adopt_lock);
      log->hide_files(files);
    }
    for (auto& obsolete : obsolete_)
      if (obsolete.log == id && lists_file(files, obsolete.file.id)) obsolete.hidden = true;
  }
}

void FileReclaimer::unlink_obsolete() {
  std::erase_if(obsolete_, [&](const ObsoleteFile& obsolete) {
    return obsolete.hidden && report_.unlinked < bounds_.reclaim_files && !stopped() && unlink(obsolete);
  });
}

bool FileReclaimer::unlink(const ObsoleteFile& obsolete) {
  INVARIANT(obsolete.hidden, "file {} of log {} is unlinked while readers see it", obsolete.file.id,
            obsolete.log.value);

  SharedState& shared = logs_.shared();
  const std::string& root = shared.options.directory;
  reach_point(shared.options.crash_points, CrashPoint::gc_before_unlink);
  auto done = shared.disk.remove_file(record_file(root, obsolete.log, obsolete.file.id));
  reach_point(shared.options.crash_points, CrashPoint::gc_after_unlink);
  if (!done && done.error().code != Errc::not_found) {
    shared.log.warn("unlink_failed",
                    {{"log", obsolete.log.value}, {"file", obsolete.file.id}, {"error", done.error().what}});
    return false;
  }

  ignore(shared.disk.remove_file(index_path(root, obsolete.log, obsolete.file.id)),
         "an index without its file is removed at the next open");
  drop({obsolete.log, obsolete.file.id, obsolete.file.generation});
  if (const auto log = logs_.find(obsolete.log)) log->unmark_obsolete(obsolete.file.id);
  ++report_.unlinked;
  report_.freed_bytes += obsolete.file.bytes;
  return true;
}

// Evicts a removed or replaced file from the caches, now and again in the next reclaim pass. A concurrent
// reader may put the old file back into the cache, where its descriptor would keep the disk space allocated.
void FileReclaimer::drop(const FileKey& key) {
  logs_.shared().drop(key);
  dropped_.push_back(key);
  file_states_.erase(key);
}

void FileReclaimer::finish_copy() {
  if (!copy_ || copy_->checkpoints_begun >= host_.checkpoints_durable()) return;
  SharedState& shared = logs_.shared();
  const Rewrite& rewrite = copy_->rewrite;
  const auto log = logs_.find(rewrite.log);
  INVARIANT(log != nullptr, "log {} was removed during the rewrite of file {}", rewrite.log.value,
            rewrite.old.id);

  if (!copy_->published && !publish_copy(shared, *log, rewrite)) return;
  copy_->published = true;
  if (auto done = rename_copy(shared, rewrite); !done) {
    shared.log.warn("rewrite_failed",
                    {{"log", rewrite.log.value}, {"file", rewrite.old.id}, {"error", done.error().what}});
    return;
  }
  reach_point(shared.options.crash_points, CrashPoint::compaction_loc_committed);

  shared.log.debug("rewritten", {{"log", rewrite.log.value},
                                 {"file", rewrite.old.id},
                                 {"bytes", rewrite.fresh.bytes},
                                 {"old_bytes", rewrite.old.bytes}});
  drop(log->key_of(rewrite.old));
  report_.freed_bytes += rewrite.old.bytes - rewrite.fresh.bytes;
  copy_.reset();
}

// Finds out which records have expired since the last call, and marks the log files that may hold them to be
// scanned again. Must not be called while a file is being scanned: that scan may have counted such a record
// as live, and would then mark the file as having nothing to free.
void FileReclaimer::apply_releases() {
  INVARIANT(!scan_, "releases are taken during the scan of file {}", scan_->file().id);
  const auto releases = host_.take_releases();
  if (!releases) {
    for (auto& [key, state] : file_states_) state.live_from_us.reset();
    return;
  }
  if (releases->empty()) return;

  // For each log, the timestamp of its newest record that has just expired. Only logs with a file that is
  // skipped for having nothing to free are tracked, to decide whether to scan that file again.
  std::unordered_map<LogId, std::int64_t> newest_us;
  for (const auto& [key, state] : file_states_)
    if (state.live_from_us) newest_us.emplace(key.log, INT64_MIN);
  for (const auto& release : *releases)
    if (const auto log = newest_us.find(release.log); log != newest_us.end())
      log->second = std::max(log->second, newest_released_us(release));

  for (auto& [key, state] : file_states_)
    if (state.live_from_us && *state.live_from_us <= newest_us[key.log]) state.live_from_us.reset();
}

// Returns an upper bound on the timestamps of the records that `release` reports as dead.
std::int64_t FileReclaimer::newest_released_us(const ReclamationHost::Release& release) {
  if (release.end == ReclamationHost::Release::kWholeLog) return INT64_MAX;
  // If half of this reclamation round's time is gone, save the rest for scanning files. Skip the lookup of
  // the exact timestamp and return the maximum, which is always a valid upper bound.
  if (now() >= budget_.deadline_us - kPassUs / 2) return INT64_MAX;
  const auto last = logs_.locate(release.log, release.pid, release.end - 1, 1);
  return last && !last->empty() ? last->front().created_at : INT64_MAX;
}

// Re-examines the files that were waiting to be unlinked when the node last stopped. A file that turns out to
// have live records is kept.
void FileReclaimer::examine_unlisted() {
  for (std::size_t left = unlisted_.size(); left > 0 && report_.examined < bounds_.reclaim_files; --left) {
    const auto [id, file_id] = unlisted_.front();
    unlisted_.pop_front();
    // Read the highest entry that may be reclaimed before the file's details. In the other order, the file
    // could be truncated and this limit could advance in between, so that outdated details would pass the
    // check.
    const std::uint64_t floor = host_.recovery_floor().value;
    const auto log = logs_.find(id);
    const auto found = log ? log->file(file_id) : std::nullopt;
    if (!found) continue;
    const auto& [file, sealed] = *found;
    if (!sealed) continue;
    if (file.highest_seq > floor) {
      unlisted_.emplace_back(id, file_id);
      continue;
    }

    log->unmark_obsolete(file_id);
    const bool within_budget = examine(*log, file);
    if (!lists_file(log->obsolete_files(), file_id)) logs_.mark_changed(id);
    if (!within_budget) return;
  }
}

void FileReclaimer::walk() {
  bool began_round = false;
  for (std::size_t logs = 0; logs < bounds_.reclaim_logs && !stopped(); ++logs) {
    if (walk_.at >= walk_.logs.size()) {
      if (began_round) return;
      began_round = true;
      walk_ = {.logs = logs_.log_ids(), .at = 0, .last_file_id = 0};
      if (walk_.logs.empty()) return;
    }
    if (const auto log = logs_.find(walk_.logs[walk_.at]); log && !walk_log(*log)) return;
    ++walk_.at;
    walk_.last_file_id = 0;
  }
}

bool FileReclaimer::walk_log(Log& log) {
  // Read the highest entry that may be reclaimed before the list of files. In the other order, a file could
  // be truncated and this limit could advance in between, so that its outdated details would pass the check.
  const std::uint64_t floor = host_.recovery_floor().value;
  const auto files = log.sealed_files();
  const auto obsolete = log.obsolete_files();
  for (const auto& file : *files) {
    if (file.id <= walk_.last_file_id || lists_file(obsolete, file.id)) continue;
    // Do not reclaim a file yet if some of its entries may still be replayed, sent to another replica or
    // truncated.
    if (file.highest_seq > floor) continue;
    if (!is_candidate(log.key_of(file))) continue;
    if (report_.examined >= bounds_.reclaim_files || budget_.spent()) return false;
    walk_.last_file_id = file.id;
    if (!examine(log, file)) return false;
  }
  return true;
}

bool FileReclaimer::is_candidate(const FileKey& key) {
  if (copy_ && copy_->rewrite.log == key.log && copy_->rewrite.old.id == key.file_id) return false;
  const auto known = file_states_.find(key);
  if (known == file_states_.end()) return true;
  const FileState& state = known->second;
  return state.recheck_at_us + (state.live_from_us ? kRecheckUnchangedUs : 0) <= now();
}

bool FileReclaimer::examine(Log& log, const SealedFile& file) {
  ++report_.examined;
  FileState& state = file_states_[log.key_of(file)];
  state.recheck_at_us = now() + kRecheckUs;
  state.live_from_us.reset();

  auto index = log.load_index(file);
  if (!index) {
    state.recheck_at_us = now() + kRecheckAfterFailureUs;
    logs_.shared().log.error("reclaim_index_load_failed",
                             {{"log", log.id().value}, {"file", file.id}, {"error", index.error().what}});
    return true;
  }

  LivenessScan scan(log.id(), file, std::move(*index), state.dead_prefix);
  // Skip the full scan if a sample shows less than half of the dead percentage that would justify a rewrite.
  if (min_dead_pct() > 0 && !must_purge(log.id(), file) &&
      2 * scan.sample_dead_pct(host_, budget_) < min_dead_pct()) {
    scan.release_pages();
    return true;
  }

  INVARIANT(!scan_, "file {} is scanned during the scan of file {}", file.id, scan_->file().id);
  scan_.emplace(std::move(scan));
  return finish_scan();
}

bool FileReclaimer::finish_scan() {
  if (!scan_) return true;
  const bool finished = scan_->advance(host_, budget_);
  FileState& state = file_states_[{scan_->log(), scan_->file().id, scan_->file().generation}];
  state.dead_prefix = scan_->dead_prefix();
  if (!finished) return false;

  const auto partitions = static_cast<std::int64_t>(scan_->live_partitions());
  state.recheck_at_us = std::max(state.recheck_at_us, now() + partitions * kRecheckUsPerPartition);
  const LivenessScan scan = std::move(*scan_);
  scan_.reset();
  decide(scan);
  scan.release_pages();
  return !budget_.spent();
}

void FileReclaimer::decide(const LivenessScan& scan) {
  const auto log = logs_.find(scan.log());
  if (!log) return;
  if (scan.all_dead()) return mark_obsolete(*log, scan.file());

  // While erased data is being purged from the file, rewrite it if it holds anything but live messages.
  // Otherwise rewrite it only if the configured percentage of its message bytes has expired.
  const bool worth_rewriting =
      must_purge(scan.log(), scan.file())
          ? scan.any_dead() || scan.has_unindexed_records()
          : scan.any_dead() && !(min_dead_pct() > 0 && scan.dead_pct() < min_dead_pct());
  if (!worth_rewriting) {
    file_states_[log->key_of(scan.file())].purged = true;
    if (!scan.any_pinned()) file_states_[log->key_of(scan.file())].live_from_us = scan.oldest_live_us();
    return;
  }

  if (may_rewrite()) return rewrite(*log, scan);
  file_states_[log->key_of(scan.file())].recheck_at_us = 0;
}

// Returns whether a file may be rewritten now. Normally one reclaim pass rewrites at most one file. A purge
// of erased data may have thousands of small files to rewrite, so it may do several in a pass, at the same
// average rate of bytes.
bool FileReclaimer::may_rewrite() const {
  if (copy_) return false;
  if (!purge_.last_files.empty()) return now() + kPassUs >= rewrite_not_before_us_;
  return report_.rewritten == 0 && now() >= rewrite_not_before_us_;
}

void FileReclaimer::mark_obsolete(Log& log, const SealedFile& file) {
  log.mark_obsolete(file.id);
  logs_.mark_changed(log.id());
  obsolete_.push_back(
      {.log = log.id(), .file = file, .checkpoints_begun = host_.checkpoints_begun(), .hidden = false});
}

void FileReclaimer::rewrite(Log& log, const LivenessScan& scan) {
  INVARIANT(!copy_, "file {} is copied before the copy of file {} is in place", scan.file().id,
            copy_->rewrite.old.id);
  INVARIANT(!scan.all_dead(), "file {} is copied without a live record", scan.file().id);
  const SealedFile& file = scan.file();
  SharedState& shared = logs_.shared();
  const std::vector<IndexRecord> live = scan.live();

  // Do not start copying the live records if they do not fit on the disk. The copy would fill the volume, and
  // so fail the acks and deletions that could free space.
  std::uint64_t live_bytes = 0;
  for (const IndexRecord& record : live) live_bytes += record.length;
  if (!host_.make_room(live_bytes)) {
    file_states_[log.key_of(file)].recheck_at_us = now() + kRecheckUs;
    return;
  }

  auto copy = copy_live(shared, log.id(), file, live, [this] { return !stopped(); });
  if (!copy) {
    file_states_[log.key_of(file)].recheck_at_us = now() + kRecheckAfterFailureUs;
    shared.log.warn("rewrite_failed",
                    {{"log", log.id().value}, {"file", file.id}, {"error", copy.error().what}});
    return;
  }
  reach_point(shared.options.crash_points, CrashPoint::compaction_copied);

  ++report_.rewritten;
  rewrite_not_before_us_ = std::max(now(), rewrite_not_before_us_) +
                           static_cast<std::int64_t>(copy->fresh.bytes) * 1'000'000 / kCopyBytesPerSecond;
  // While erased data is being purged, postpone the next scan of the file just rewritten. If its messages
  // keep expiring, it would otherwise be rewritten again and again, and delay the files that still hold
  // erased data.
  if (!purge_.last_files.empty())
    file_states_[log.key_of(copy->fresh)] = {.dead_prefix = 0,
                                             .recheck_at_us = now() + kRecheckAfterFailureUs,
                                             .live_from_us = std::nullopt,
                                             .purged = true};

  // The rewritten file may replace the old one only after a new checkpoint, because recovery from the current
  // checkpoint may need the messages that were left out. Marking the log as changed causes a checkpoint even
  // on an idle node.
  logs_.mark_changed(log.id());
  copy_.emplace(
      Copy{.rewrite = std::move(*copy), .checkpoints_begun = host_.checkpoints_begun(), .published = false});

  // If the rewritten file leaves out messages, it must wait for a new checkpoint. If it leaves out only
  // records without messages, which no checkpoint needs, it replaces the old file at once. But not before a
  // checkpoint lists the file after it: a snapshot has only the listed files, and recovery takes the last of
  // them for cut short if it lacks its entry parts.
  const bool is_next_listed =
      purge_.checkpoints_begun && *purge_.checkpoints_begun < host_.checkpoints_durable();
  if (scan.any_dead() || !is_next_listed) return;
  copy_->checkpoints_begun = 0;
  finish_copy();
}

}  // namespace queen::qlog::detail
