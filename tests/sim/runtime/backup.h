// A restored backup: a node starts from an old copy of the disk, beside a bucket that has moved on.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct Backup {
  std::unique_ptr<disk::RamDisk> disk;
  NodePlan settings;
  // How many PUTs the bucket had taken when the original node was lost; nothing = all of the history.
  std::optional<std::size_t> bucket_puts;
};

// A branch of the history, run after its end because a restore revokes what clients were told. Pushes to
// every mirrored queue. Nothing in the bucket may be overwritten or duplicated, and each queue must either
// ship its records or fail, without writing, because the bucket is ahead.
void judge_restored_backup(Scene& scene, Backup& backup);

}  // namespace queen::sim
