// `reserve.bin`: preallocated space that is released when the volume is full, so that queues can be drained.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>

#include "base/log.h"
#include "disk/disk.h"

namespace queen::broker {

// Thread-safe. Its mutex is held across the I/O of its own file and no other.
class DiskReserve {
 public:
  // Adopts an existing reserve file. A size of 0 disables the reserve.
  DiskReserve(disk::Disk& disk, const std::string& directory, std::uint64_t bytes, Logger log);

  // Deletes the file. Returns false if no space was released.
  bool release();
  // Recreates the file if at least twice its size is free.
  void restore(const disk::VolumeUse& usage);
  // Returns the free bytes minus those needed to recreate the reserve. A volume smaller than twice the
  // reserve never has one.
  std::uint64_t free_for_growth(const disk::VolumeUse& usage) const;

 private:
  Status make();

  disk::Disk& disk_;
  const std::string directory_, path_;
  const std::uint64_t bytes_;
  Logger log_;
  mutable std::mutex mutex_;  // guards held_
  bool held_ = false;
};

}  // namespace queen::broker
