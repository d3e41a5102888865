#include "qlog/compaction/reclaim.h"

#include <algorithm>

#include "base/invariant.h"
#include "qlog/format/paths.h"

namespace queen::qlog::detail {
namespace {

constexpr std::uint32_t kFilesMax = 256;
constexpr std::uint64_t kLookupsMax = 262'144;
constexpr std::int64_t kPassUs = 200'000;
constexpr std::size_t kLogsMax = 4096;  // per pass; most logs have no sealed file and are cheap to visit
// Delay before a file is examined again.
constexpr std::int64_t kRecheckUs = 5'000'000;
// Each live partition costs a lookup of about a microsecond, so this keeps the scans of a file to 1% of a
// core.
constexpr std::int64_t kRecheckUsPerPartition = 100;
constexpr std::int64_t kRecheckAfterFailureUs = 60'000'000;
// Limits the average rewrite rate. Otherwise retention that expires a large file one message at a time would
// copy the remainder after every message.
constexpr std::int64_t kCopyBytesPerSecond = 16LL << 20;
constexpr double kSharedLogDeadPct = 50;

const SealedFile* file_of(const SealedFiles& files, std::uint32_t id) {
  const auto found = std::ranges::find(files, id, &SealedFile::id);
  return found == files.end() ? nullptr : &*found;
}

}  // namespace

Reclaimer::Reclaimer(QueueLogsImpl& logs, CompactionHost& host, const CompactionSettings& settings)
    : logs_(logs), host_(host), settings_(settings) {
  for (const LogId id : logs_.log_ids())
    if (const auto log = logs_.find(id))
      for (const auto file : log->obsolete_files()) unlisted_.emplace_back(id, file);
}

double Reclaimer::min_dead_pct() const {
  return settings_.min_dead_pct.value_or(logs_.layout().shards > 0 ? kSharedLogDeadPct : 0);
}

ReclaimReport Reclaimer::pass() {
  report_ = {};
  budget_ = {.lookups_left = kLookupsMax, .deadline_us = now() + kPassUs, .clock = settings_.clock};
  if (!settings_.reclaim || stopped()) return report_;
  for (const auto& key : std::exchange(dropped_, {})) logs_.shared().drop(key);
  hide_obsolete();
  unlink_obsolete();
  finish_copy();
  if (finish_scan()) {
    examine_unlisted();
    walk();
  }
  report_.lookups = kLookupsMax - budget_.lookups_left;
  return report_;
}

// Hides obsolete files from readers once the durable checkpoint no longer lists them.
void Reclaimer::hide_obsolete() {
  const std::uint64_t durable = host_.checkpoints_durable();
  std::unordered_map<LogId, std::vector<std::uint32_t>> due;
  for (const auto& obsolete : obsolete_)
    if (!obsolete.hidden && obsolete.checkpoints_begun < durable)
      due[obsolete.log].push_back(obsolete.file.id);
  for (const auto& [id, files] : due) {
    if (const auto log = logs_.find(id)) {
      const std::unique_lock log_lock(log->log_lock(), std::try_to_lock);
      if (!log_lock) continue;
      log->hide_files(files);
    }
    for (auto& obsolete : obsolete_)
      if (obsolete.log == id && lists_file(files, obsolete.file.id)) obsolete.hidden = true;
  }
}

void Reclaimer::unlink_obsolete() {
  std::erase_if(obsolete_, [&](const ObsoleteFile& obsolete) {
    return obsolete.hidden && report_.unlinked < kFilesMax && !stopped() && unlink(obsolete);
  });
}

bool Reclaimer::unlink(const ObsoleteFile& obsolete) {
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
  ++report_.unlinked;
  report_.freed_bytes += obsolete.file.bytes;
  return true;
}

// The key is evicted now and again in the next pass: a concurrent reader may put the old file back into the
// cache, where its descriptor would keep the disk space allocated.
void Reclaimer::drop(const FileKey& key) {
  logs_.shared().drop(key);
  dropped_.push_back(key);
  file_states_.erase(key);
}

void Reclaimer::finish_copy() {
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

// Re-examines files that were obsolete but not yet unlinked when the node last stopped. A file that turns out
// to have live records is kept.
void Reclaimer::examine_unlisted() {
  for (std::size_t left = unlisted_.size(); left > 0 && report_.examined < kFilesMax; --left) {
    const auto [id, file_id] = unlisted_.front();
    unlisted_.pop_front();
    const std::uint64_t floor = host_.recovery_floor().value;  // read first, as in walk_log()
    const auto log = logs_.find(id);
    const auto files = log ? log->sealed_files() : nullptr;
    const SealedFile* file = files ? file_of(*files, file_id) : nullptr;
    if (file == nullptr) continue;
    if (file->highest_seq > floor) {
      unlisted_.emplace_back(id, file_id);
      continue;
    }
    log->unmark_obsolete(file_id);
    const bool within_budget = examine(*log, *file);
    if (!lists_file(log->obsolete_files(), file_id)) logs_.mark_changed(id);
    if (!within_budget) return;
  }
}

void Reclaimer::walk() {
  bool began_round = false;
  for (std::size_t logs = 0; logs < kLogsMax && !stopped(); ++logs) {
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

bool Reclaimer::walk_log(Log& log) {
  // The floor is read before the list, because a file above the floor may be truncated after it was listed.
  const std::uint64_t floor = host_.recovery_floor().value;
  const auto files = log.sealed_files();
  const auto obsolete = log.obsolete_files();
  for (const auto& file : *files) {
    if (file.id <= walk_.last_file_id || lists_file(obsolete, file.id)) continue;
    if (file.highest_seq > floor) continue;  // its entries may still be replayed, read or truncated
    if (!is_candidate(log.key_of(file))) continue;
    if (report_.examined >= kFilesMax || budget_.spent()) return false;
    walk_.last_file_id = file.id;
    if (!examine(log, file)) return false;
  }
  return true;
}

bool Reclaimer::is_candidate(const FileKey& key) {
  if (copy_ && copy_->rewrite.log == key.log && copy_->rewrite.old.id == key.file_id) return false;
  const auto known = file_states_.find(key);
  return known == file_states_.end() || known->second.recheck_at_us <= now();
}

bool Reclaimer::examine(Log& log, const SealedFile& file) {
  ++report_.examined;
  FileState& state = file_states_[log.key_of(file)];
  state.recheck_at_us = now() + kRecheckUs;
  auto index = log.load_index(file);
  if (!index) {
    state.recheck_at_us = now() + kRecheckAfterFailureUs;
    logs_.shared().log.error("reclaim_index_load_failed",
                             {{"log", log.id().value}, {"file", file.id}, {"error", index.error().what}});
    return true;
  }
  LivenessScan scan(log.id(), file, std::move(*index), state.dead_prefix);
  // Skip the full scan if the sample is below half of the threshold.
  if (min_dead_pct() > 0 && 2 * scan.sample_dead_pct(host_, budget_) < min_dead_pct()) {
    scan.release_pages();
    return true;
  }
  scan_.emplace(std::move(scan));
  return finish_scan();
}

bool Reclaimer::finish_scan() {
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

void Reclaimer::decide(const LivenessScan& scan) {
  const auto log = logs_.find(scan.log());
  if (!log) return;
  if (scan.all_dead()) return mark_obsolete(*log, scan.file());
  if (!scan.any_dead()) return;
  if (min_dead_pct() > 0 && scan.dead_pct() < min_dead_pct()) return;
  if (may_rewrite()) return rewrite(*log, scan);
  file_states_[log->key_of(scan.file())].recheck_at_us = 0;
}

void Reclaimer::mark_obsolete(Log& log, const SealedFile& file) {
  log.mark_obsolete(file.id);
  logs_.mark_changed(log.id());
  obsolete_.push_back(
      {.log = log.id(), .file = file, .checkpoints_begun = host_.checkpoints_begun(), .hidden = false});
}

void Reclaimer::rewrite(Log& log, const LivenessScan& scan) {
  const SealedFile& file = scan.file();
  SharedState& shared = logs_.shared();
  auto copy = copy_live(shared, log.id(), file, scan.live(), [this] { return !stopped(); });
  if (!copy) {
    file_states_[log.key_of(file)].recheck_at_us = now() + kRecheckAfterFailureUs;
    shared.log.warn("rewrite_failed",
                    {{"log", log.id().value}, {"file", file.id}, {"error", copy.error().what}});
    return;
  }
  reach_point(shared.options.crash_points, CrashPoint::compaction_copied);
  ++report_.rewritten;
  rewrite_not_before_us_ =
      now() + static_cast<std::int64_t>(copy->fresh.bytes) * 1'000'000 / kCopyBytesPerSecond;
  // Triggers a checkpoint even on an idle node.
  logs_.mark_changed(log.id());
  copy_.emplace(
      Copy{.rewrite = std::move(*copy), .checkpoints_begun = host_.checkpoints_begun(), .published = false});
}

}  // namespace queen::qlog::detail
