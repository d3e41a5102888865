#include "broker/sequencer/disk_limit.h"

namespace queen::broker {
namespace {

// With less free space than this, a failed write is not retried.
constexpr std::uint64_t kRetryFreeBytesMin = 1ULL << 20;

}  // namespace

DiskLimit::DiskLimit(disk::Disk& disk, const std::string& directory, Thresholds thresholds, const Logger& log)
    : disk_(disk),
      directory_(directory),
      thresholds_(thresholds),
      log_(log),
      reserve_(disk, directory, thresholds.reserve_bytes, log) {}

void DiskLimit::check() {
  const auto usage = disk_.volume(directory_);
  if (!usage || usage->total_bytes == 0) return;
  free_bytes_ = reserve_.free_for_growth(*usage);
  const double pct =
      100.0 - 100.0 * static_cast<double>(free_bytes_) / static_cast<double>(usage->total_bytes);
  used_pct_ = pct;
  set(reached() ? pct >= thresholds_.low_pct : pct >= thresholds_.high_pct, pct);

  if (!reached()) reserve_lent_ = false;
  if (!reserve_lent_) reserve_.restore(*usage);
}

void DiskLimit::set(bool reached, double used_pct) {
  if (reached_.exchange(reached) == reached) return;
  log_.warn("disk_watermark", {{"full", reached}, {"used_pct", static_cast<int>(used_pct)}});
}

bool DiskLimit::volume_full() {
  if (reserve_.release()) {
    // Mark the disk limit as reached at once, so that new data cannot use the space of the released reserve
    // file.
    set(true, 100);
    return true;
  }
  // There was no reserve file to delete for space. Measure the volume again, since it may have filled after
  // the last check, and return whether it has enough free space to retry the failed write.
  check();
  const auto usage = disk_.volume(directory_);
  return usage && usage->free_bytes >= kRetryFreeBytesMin;
}

bool DiskLimit::make_room(std::uint64_t bytes) {
  const auto usage = disk_.volume(directory_);
  const std::uint64_t needed = bytes + kRetryFreeBytesMin;
  if (!usage || usage->total_bytes == 0 || usage->free_bytes >= needed) return true;
  if (usage->free_bytes + reserve_.held_bytes() < needed) return false;

  reserve_lent_ = true;
  return volume_full();
}

std::string DiskLimit::error_text(std::string_view what) const {
  const MutexLock lock(mutex_);
  return std::string(what) + (usage_hint_.empty() ? "" : "; " + usage_hint_);
}

void DiskLimit::set_usage_hint(std::string hint) {
  const MutexLock lock(mutex_);
  usage_hint_ = std::move(hint);
}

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
  const MutexLock lock(mutex_);
  if (!held_) return false;
  // Delete the reserve file and sync its directory, because a journalling file system reuses the freed blocks
  // only after that sync.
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

std::uint64_t DiskReserve::held_bytes() const {
  const MutexLock lock(mutex_);
  return held_ ? bytes_ : 0;
}

void DiskReserve::restore(const disk::VolumeUse& usage) {
  const MutexLock lock(mutex_);
  if (bytes_ == 0 || held_ || usage.free_bytes < 2 * bytes_) return;
  if (auto made = make(); !made) {
    ignore(disk_.remove_file(path_), "the next check retries");
    log_.debug("reserve_create_failed", {{"reason", made.error().what}});
    return;
  }
  held_ = true;
  log_.debug("reserve_created", {{"bytes", bytes_}});
}

Status DiskReserve::make() {
  const auto file = disk_.open(path_, disk::Open::create);
  if (!file) return file.error();
  if (auto done = (*file)->truncate(0); !done) return done;
  if (auto done = (*file)->allocate(bytes_); !done) return done;
  return disk_.sync_dir(directory_);
}

std::uint64_t DiskReserve::free_for_growth(const disk::VolumeUse& usage) const {
  const MutexLock lock(mutex_);
  if (held_ || usage.total_bytes < 2 * bytes_) return usage.free_bytes;
  return usage.free_bytes > bytes_ ? usage.free_bytes - bytes_ : 0;
}

}  // namespace queen::broker
