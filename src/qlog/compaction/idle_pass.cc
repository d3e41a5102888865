#include "qlog/compaction/idle_pass.h"

#include <algorithm>

#include "qlog/format/paths.h"
#include "qlog/recovery/truncate.h"

namespace queen::qlog::detail {
namespace {

constexpr std::uint32_t kStepsMax = 64;  // seals and removals per pass

}  // namespace

// Only per-queue logs are removed; shared logs and the system log would soon be needed again.
bool IdlePass::is_per_queue(LogId log) const {
  return log != kSystemLog && logs_.layout().shards == 0;
}

bool IdlePass::old_enough(const ActiveFile& file, std::int64_t now_us) const {
  return settings_.seal_age_us > 0 && now_us - file.since_us >= settings_.seal_age_us;
}

// Recovery must never truncate a sealed file, so its entries must first be synced in every log they touch.
bool IdlePass::sealable(const ActiveFile& file) const {
  return !file.empty && !file.unsynced && file.highest_seq <= logs_.synced_index();
}

bool IdlePass::removable(const Log& log) {
  const ActiveFile file = log.active_file();
  return file.empty && !file.unsynced && log.sealed_files()->empty() &&
         file.first_seq <= host_.recovery_floor().value;
}

Result<IdleReport> IdlePass::run(std::int64_t now_us) {
  IdleReport report;
  if (auto done = finish_removals(report); !done) return done.error();
  const auto ids = logs_.log_ids();
  const auto start = std::ranges::lower_bound(ids, next_) - ids.begin();
  std::uint32_t planned = 0;
  for (std::size_t i = 0; i < ids.size(); ++i) {
    const LogId id = ids[(static_cast<std::size_t>(start) + i) % ids.size()];
    next_ = id;
    if (report.sealed + report.removed + planned >= kStepsMax) return report;
    if (logs_.poisoned() || !host_.should_continue()) return report;
    const auto log = logs_.find(id);
    if (!log) continue;
    const ActiveFile file = log->active_file();
    if (old_enough(file, now_us) && sealable(file)) {
      const auto sealed = seal(*log, now_us);
      if (!sealed) return sealed.error();
      if (*sealed) ++report.sealed;
    }
    if (is_per_queue(id) && !log->removal_planned() && removable(*log) && plan_removal(*log)) ++planned;
  }
  if (!ids.empty()) next_ = {next_.value + 1};
  return report;
}

Result<bool> IdlePass::seal(Log& log, std::int64_t now_us) {
  const std::unique_lock log_lock(log.log_lock(), std::try_to_lock);
  if (!log_lock || log.removed()) return false;
  const ActiveFile file = log.active_file();  // re-read under the lock
  if (!sealable(file)) return false;
  auto done = log.roll(std::max(logs_.next_index(), file.highest_seq + 1), now_us);
  // Both errors are transient and leave the active file usable.
  if (!done && (done.error().code == Errc::full || done.error().code == Errc::busy)) return false;
  if (!done) return logs_.poison(std::move(done).error());
  logs_.mark_changed(log.id());
  return true;
}

bool IdlePass::plan_removal(Log& log) {
  const std::unique_lock log_lock(log.log_lock(), std::try_to_lock);
  if (!log_lock || log.removed() || !removable(log)) return false;
  log.plan_removal();
  logs_.mark_changed(log.id());
  // Discard any earlier, cancelled removal: the checkpoint it waited for may list the log.
  std::erase_if(removals_, [&](const Removal& removal) { return removal.log == log.id(); });
  removals_.push_back({log.id(), host_.checkpoints_begun()});
  return true;
}

Status IdlePass::finish_removals(IdleReport& report) {
  for (auto next = removals_.begin(); next != removals_.end();) {
    if (logs_.poisoned() || !host_.should_continue() || report.removed >= kStepsMax) break;
    if (next->checkpoints_begun >= host_.checkpoints_durable()) {
      ++next;
      continue;
    }
    const auto finished = finish_removal(*next, report);
    if (!finished) return finished.error();
    next = *finished ? removals_.erase(next) : std::next(next);
  }
  return {};
}

Result<bool> IdlePass::finish_removal(const Removal& removal, IdleReport& report) {
  const auto log = logs_.find(removal.log);
  if (!log) return true;
  {
    const std::unique_lock log_lock(log->log_lock(), std::try_to_lock);
    if (!log_lock) return false;
    // A write has cancelled the removal.
    if (!log->removal_planned()) return true;
    if (auto done = rename_to_dead(*log); !done) {
      // The rename succeeded but may not be durable. Do not list the log in a checkpoint again, because the
      // next boot would fail if the directory is missing.
      if (logs_.poisoned()) return done.error();
      logs_.shared().log.warn("log_removal_failed",
                              {{"log", removal.log.value}, {"error", done.error().what}});
      log->cancel_removal();
      logs_.mark_changed(removal.log);
      return true;
    }
    log->mark_removed();
    logs_.remove(*log);
  }
  ++report.removed;
  sweep(removal.log);
  return true;
}

// The rename is synced before a waiting writer can recreate the log, so that a crash cannot restore the old
// directory in place of the new one.
Status IdlePass::rename_to_dead(const Log& log) {
  SharedState& shared = logs_.shared();
  const std::string& root = shared.options.directory;
  const std::string dead = dead_directory(root, log.id());
  const auto left = shared.disk.exists(dead);
  if (!left) return left.error();
  if (*left) {
    if (auto done = sweep_dead(shared.disk, dead); !done) return done;
  }
  if (auto done = write_removal_marker(); !done) return done;
  shared.drop(log.active_key());
  if (auto done = shared.disk.rename(log_directory(root, log.id()), dead); !done) return done;
  if (auto done = shared.disk.sync_dir(root); !done) return logs_.poison(std::move(done).error());
  return {};
}

// Once a log is removed, the remaining logs no longer cover every entry from index 1. The marker file makes a
// boot without a store fail instead of replaying an incomplete history.
Status IdlePass::write_removal_marker() {
  if (marker_written_) return {};
  SharedState& shared = logs_.shared();
  const auto marker = shared.disk.open(removal_marker_path(shared.options.directory), disk::Open::create);
  if (!marker) return marker.error();
  if (auto done = (*marker)->sync(); !done) return done;
  if (auto done = shared.disk.sync_dir(shared.options.directory); !done) return done;
  marker_written_ = true;
  return {};
}

void IdlePass::sweep(LogId log) {
  SharedState& shared = logs_.shared();
  const auto done = sweep_dead(shared.disk, dead_directory(shared.options.directory, log));
  if (done) {
    shared.log.info("log_removed", {{"log", log.value}});
    return;
  }
  // The next boot deletes the directory.
  shared.log.warn("log_cleanup_failed", {{"log", log.value}, {"error", done.error().what}});
}

}  // namespace queen::qlog::detail
