// The methods of FileReclaimer that track which files a purge still needs.
#include <algorithm>

#include "qlog/reclamation/file_reclaimer.h"

namespace queen::qlog::detail {

void FileReclaimer::begin_purge(EntryIndex index) {
  scan_.reset();  // it may have passed records that have died since
  for (auto& [key, state] : file_states_) state = {state.dead_prefix, 0, std::nullopt};
  purge_ = {index, {}};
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
  return out;
}

bool FileReclaimer::finish_purge() {
  // These may have left their logs' lists, but not the disk.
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
