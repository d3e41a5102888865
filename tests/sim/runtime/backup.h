// Restores a node from an old copy of its disk, against a bucket that has newer data.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct Backup {
  std::unique_ptr<disk::RamDisk> disk;
  NodePlan settings;
  // PUTs applied when the original node was lost; unset means all of them.
  std::optional<std::size_t> bucket_puts;
};

// Runs after the history, because a restore loses acknowledged writes. Pushes to every mirrored queue.
// Nothing in the bucket may be overwritten or duplicated, and each queue must either ship its records or
// fail, without writing, because the bucket is ahead.
void check_restored_backup(Harness& harness, Backup& backup);

}  // namespace queen::sim
