// Real LMDB checkpoints for a simulated node. LMDB needs a file system, so the file is in a temporary
// directory. Operations on it fail when the simulated disk loses power.
#pragma once

#include <memory>
#include <string>

#include "base/log.h"
#include "store/checkpoint/checkpoint_file.h"
#include "support/ram_disk.h"

namespace queen::sim {

inline constexpr const char* kDataDirectory = "/data";  // of every node

// A temporary directory, removed on destruction.
class TemporaryDirectory {
 public:
  TemporaryDirectory();
  ~TemporaryDirectory();
  TemporaryDirectory(const TemporaryDirectory&) = delete;
  TemporaryDirectory& operator=(const TemporaryDirectory&) = delete;
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

// Maps a node's paths into a temporary directory. Commits are atomic with respect to power loss. `disk` must
// outlive this object.
class LmdbDirectory final : public store::CheckpointFactory {
 public:
  LmdbDirectory(disk::RamDisk& disk, Logger log) : disk_(disk), log_(std::move(log)) {}
  Result<bool> exists(const std::string& directory) override;
  Result<std::unique_ptr<store::CheckpointFile>> open(const std::string& directory) override;
  // Translates a simulated path to a real one.
  std::string real(const std::string& path) const { return real_.path() + path; }
  // Copies the files of `other`, which must have none open.
  void copy_from(const LmdbDirectory& other);

 private:
  Status powered() const;

  disk::RamDisk& disk_;
  Logger log_;
  TemporaryDirectory real_;
};

}  // namespace queen::sim
