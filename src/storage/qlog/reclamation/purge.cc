// A purge removes erased data from the log files, so that no byte of it stays on the disk.
//
// Ordinary reclamation frees space only when that is worth the copying. It leaves a few dead records in a
// mostly live file, does not touch the active file, and never rewrites a file just for its entry parts, which
// hold values such as those of KV writes. After an erasure, all of these must go.
//
// begin_purge(index) notes the newest file with records in each log. The erased data was written before that
// moment, so it can only be in those files or older ones. Each such file that may hold an entry up to `index`
// is sealed if it is active, scanned afresh, and then unlinked or rewritten unless it consists of live
// message records only. Later files are not involved, so a purge ends even while clients keep writing.
//
//   begin_purge(120)    r1 [1 .. 60]   r2 [61 .. 110]   r3 [111 .. 125, active]   r4 (created later)
//                       rewritten      unlinked         sealed, then rewritten    ignored
//
// The steps are those of file_reclaimer.h and obey its rules, so a purge waits for the recovery floor and for
// checkpoints. It keeps no state on disk: after a restart the host must begin it again. See
// docs/internals/erasure.md.
#include <algorithm>
#include <ranges>

#include "qlog/reclamation/file_reclaimer.h"

namespace queen::qlog::detail {

void FileReclaimer::begin_purge(EntryIndex index) {
  // Discard what earlier scans of the log files, finished or not, found to be still needed. Those records may
  // have been erased since, so every file must be examined again.
  scan_.reset();
  for (auto& [key, state] : file_states_)
    state = {
        .dead_prefix = state.dead_prefix, .recheck_at_us = 0, .live_from_us = std::nullopt, .purged = false};

  purge_ = {.index = index, .last_files = {}};
  for (const LogId id : logs_.log_ids())
    if (const auto log = logs_.find(id))
      for (const SealedFile& file : log->files())
        if (file.bytes > kFileHeaderBytes) purge_.last_files[id] = file.id;
}

bool FileReclaimer::must_purge(LogId log, const SealedFile& file) const {
  const auto last = purge_.last_files.find(log);
  if (last == purge_.last_files.end() || file.id > last->second || file.first_seq > purge_.index.value)
    return false;
  const auto state = file_states_.find({log, file.id, file.generation});
  return state == file_states_.end() || !state->second.purged;
}

std::vector<std::shared_ptr<Log>> FileReclaimer::request_seals() {
  std::vector<std::shared_ptr<Log>> out;
  for (const auto& [id, file_id] : purge_.last_files) {
    auto log = logs_.find(id);
    const auto found = log ? log->file(file_id) : std::nullopt;
    if (!found) continue;
    const auto& [file, sealed] = *found;
    if (sealed || file.bytes <= kFileHeaderBytes || !must_purge(id, file)) continue;
    log->request_roll(file_id);
    out.push_back(std::move(log));
  }

  if (out.empty() && !purge_.last_files.empty() && !purge_.checkpoints_begun) {
    for (const LogId id : purge_.last_files | std::views::keys)
      if (logs_.find(id)) logs_.mark_changed(id);
    purge_.checkpoints_begun = host_.checkpoints_begun();
  }
  return out;
}

bool FileReclaimer::finish_purge() {
  // Removing erased data from the disk is not finished while an old log file waits to be replaced by its
  // cleaned copy, or to be unlinked. The file still has that data, even if its log no longer lists it.
  if (copy_ && must_purge(copy_->rewrite.log, copy_->rewrite.old)) return false;
  for (const ObsoleteFile& obsolete : obsolete_)
    if (obsolete.file.first_seq <= purge_.index.value && obsolete.hidden) return false;

  for (const auto& [id, last] : purge_.last_files) {
    const auto log = logs_.find(id);
    if (!log) continue;
    const auto files = log->sealed_files();
    if (std::ranges::any_of(*files, [&](const SealedFile& file) { return must_purge(log->id(), file); }))
      return false;
  }

  purge_ = {};
  return true;
}

}  // namespace queen::qlog::detail
