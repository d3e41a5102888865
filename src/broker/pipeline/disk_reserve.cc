#include "broker/pipeline/disk_reserve.h"

namespace queen::broker {

DiskReserve::DiskReserve(disk::Disk& disk, const std::string& directory, std::uint64_t bytes, Logger log)
    : disk_(disk),
      directory_(directory),
      path_(directory + "/reserve.bin"),
      bytes_(bytes),
      log_(std::move(log)) {
  const auto file = disk_.open(path_, disk::Open::read);
  if (!file || bytes_ == 0) return;
  const auto size = (*file)->size();
  held_ = size && *size >= bytes_;
  if (!held_) ignore(disk_.remove_file(path_), "an incomplete reserve is recreated anyway");
}

bool DiskReserve::release() {
  const std::lock_guard lock(mutex_);
  if (!held_) return false;
  // A journalling file system reuses the blocks only after the directory is synced.
  auto done = disk_.remove_file(path_);
  if (done) done = disk_.sync_dir(directory_);
  held_ = false;
  if (!done) {
    log_.warn("reserve_not_released", {{"reason", done.error().what}});
    return false;
  }
  log_.warn("reserve_released", {{"bytes", bytes_}});
  return true;
}

void DiskReserve::restore(const disk::VolumeUse& usage) {
  const std::lock_guard lock(mutex_);
  if (bytes_ == 0 || held_ || usage.free_bytes < 2 * bytes_) return;
  if (auto made = make(); !made) {
    ignore(disk_.remove_file(path_), "the next check retries");
    log_.debug("reserve_create_failed", {{"reason", made.error().what}});
    return;
  }
  held_ = true;
  log_.info("reserve_created", {{"bytes", bytes_}});
}

Status DiskReserve::make() {
  const auto file = disk_.open(path_, disk::Open::create);
  if (!file) return file.error();
  if (auto done = (*file)->truncate(0); !done) return done;
  if (auto done = (*file)->allocate(bytes_); !done) return done;
  return disk_.sync_dir(directory_);
}

std::uint64_t DiskReserve::free_for_growth(const disk::VolumeUse& usage) const {
  const std::lock_guard lock(mutex_);
  if (held_ || usage.total_bytes < 2 * bytes_) return usage.free_bytes;
  return usage.free_bytes > bytes_ ? usage.free_bytes - bytes_ : 0;
}

}  // namespace queen::broker
