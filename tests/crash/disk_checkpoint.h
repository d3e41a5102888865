// A checkpoint implementation on top of Disk, for simulated nodes. The whole store is kept in one file.
#pragma once

#include "disk/disk.h"
#include "store/checkpoint/checkpoint_file.h"

namespace queen::crash {

// Stores the checkpoint in `<directory>/checkpoint` and replaces it atomically. The new file is written in
// several pieces, so that a crash can interrupt it. Must outlive the checkpoints that it opens.
class DiskCheckpoints final : public store::CheckpointFactory {
 public:
  explicit DiskCheckpoints(disk::Disk& disk) : disk_(disk) {}
  Result<bool> exists(const std::string& directory) override;
  Result<std::unique_ptr<store::CheckpointFile>> open(const std::string& directory) override;

 private:
  disk::Disk& disk_;
};

}  // namespace queen::crash
