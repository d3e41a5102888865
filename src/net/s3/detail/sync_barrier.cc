#include "s3/detail/sync_barrier.h"

#include <utility>

#include "base/invariant.h"

namespace queen::s3 {

void SyncBarrier::add_file(const std::string& path, std::unique_ptr<disk::File> file) {
  add(path, {.file = std::move(file)});
}

void SyncBarrier::add_folder(const std::string& path) {
  add(path, {});
}

void SyncBarrier::add(const std::string& path, Change change) {
  INVARIANT(!volume_synced_, "{} is added after the sync", path);
  if (needs_volume_) return;
  changes_.try_emplace(path, std::move(change));

  // A sync of the volume also waits for the writes of others, so it has to replace several.
  constexpr std::size_t kSyncsForVolume = 16;
  needs_volume_ = volume_ != nullptr && changes_.size() >= kSyncsForVolume;
  if (needs_volume_) changes_.clear();
}

Status SyncBarrier::sync_path(const std::string& path) {
  if (needs_volume_) {
    if (!volume_synced_) volume_synced_ = volume_->sync();
    return *volume_synced_;
  }

  for (auto& [changed, change] : changes_) {
    const bool is_above = changed == "/" || path.starts_with(changed + "/");
    if (!is_above && changed != path) continue;
    if (!change.synced) change.synced = change.file ? change.file->sync() : disk_.sync_dir(changed);
    if (!*change.synced) return *change.synced;
  }
  return {};
}

SyncBarrier SyncBarrier::next() const {
  const bool has_failed = volume_synced_ && !*volume_synced_;
  return {disk_, has_failed ? nullptr : volume_};
}

}  // namespace queen::s3
