// Rejects writes that grow the data while the volume is nearly full, and owns the reserve that lets other
// writes continue when it is completely full. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/log.h"
#include "base/mutex.h"
#include "disk/disk.h"

namespace queen::broker {

// `reserve.bin`: preallocated space that is released when the volume is full, so that queues can be drained.
// Thread-safe. Its mutex is held during the I/O on this file, and during no other I/O.
class DiskReserve {
 public:
  // Adopts an existing reserve file. A size of 0 disables the reserve.
  DiskReserve(disk::Disk& disk, const std::string& directory, std::uint64_t bytes, Logger log);

  // Deletes the reserve file. Returns false if no space was released.
  bool release();
  // Returns the size of the reserve file, or 0 if it has been released.
  std::uint64_t held_bytes() const;
  // Recreates the reserve file if at least twice its size is free.
  void restore(const disk::VolumeUse& usage);
  // Returns the free bytes minus those needed to recreate the reserve. Nothing is subtracted on a volume
  // smaller than twice the reserve, where the reserve is never created.
  std::uint64_t free_for_growth(const disk::VolumeUse& usage) const;

 private:
  Status make();

  disk::Disk& disk_;
  const std::string directory_, path_;
  const std::uint64_t bytes_;
  Logger log_;
  mutable Mutex mutex_;
  bool held_ GUARDED_BY(mutex_) = false;
};

class DiskLimit {
 public:
  struct Thresholds {
    double high_pct, low_pct;
    std::uint64_t reserve_bytes;
  };
  DiskLimit(disk::Disk& disk, const std::string& directory, Thresholds thresholds, const Logger& log);

  // True from when disk usage reaches `high_pct` until it falls below `low_pct`. The settings, errors and log
  // events call these thresholds watermarks.
  bool reached() const { return reached_.load(std::memory_order_relaxed); }
  // The volume's usage and free space as of the last check().
  double used_pct() const { return used_pct_; }
  std::uint64_t free_bytes() const { return free_bytes_; }
  const Thresholds& thresholds() const { return thresholds_; }
  // Returns `what` followed by the description of what fills the volume, if set_usage_hint() has set one.
  std::string error_text(std::string_view what) const;
  // Sets a description of what fills the volume, such as messages kept past retention for a sink, for error
  // texts. An empty string clears it.
  void set_usage_hint(std::string hint);
  // Measures the volume, updates reached(), and restores the reserve if there is space. Does nothing if the
  // volume cannot be queried.
  void check();
  // Call it when a write fails for lack of space. Deletes the reserve file and sets reached(). Returns true
  // if there is now space for writes that do not grow the data.
  bool volume_full();
  // Returns whether a copy of `bytes`, which will replace a larger file, fits on the volume and leaves room
  // for acks and deletions. If the copy fits only without the reserve, the reserve is released, and is not
  // recreated until reached() is false again.
  bool make_room(std::uint64_t bytes);

 private:
  void set(bool reached, double used_pct);

  disk::Disk& disk_;
  const std::string directory_;
  const Thresholds thresholds_;
  Logger log_;
  DiskReserve reserve_;
  std::atomic<bool> reached_{false};
  // make_room() has deleted the reserve file to make space for rewriting a file.
  std::atomic<bool> reserve_lent_{false};
  std::atomic<double> used_pct_{0};
  std::atomic<std::uint64_t> free_bytes_{0};
  mutable Mutex mutex_;
  std::string usage_hint_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
