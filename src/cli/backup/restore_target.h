// The directory that a restore fills. The work is done in a subdirectory, and no node starts while that
// exists.
#pragma once

#include <string>

#include "disk/disk.h"

namespace queen::cli {

// All methods block.
class RestoreTarget {
 public:
  RestoreTarget(disk::Disk& disk, std::string directory);
  // Unless commit() was called, leaves the directory as claim() found it.
  ~RestoreTarget();
  RestoreTarget(const RestoreTarget&) = delete;
  RestoreTarget& operator=(const RestoreTarget&) = delete;

  // Creates staging(). The directory must be empty, apart from lost+found, or else not exist while its parent
  // does. Durable on return. Errors: invalid, unavailable.
  Status claim();
  const std::string& staging() const { return staging_; }
  // Moves the synced contents of staging() into the directory. Durable on return. After an error no node
  // starts on the directory. Errors: full, unavailable.
  Status commit();

 private:
  Status check_empty() const;

  disk::Disk& disk_;
  const std::string directory_, staging_;
  bool remove_directory_ = false, remove_staging_ = false;
};

}  // namespace queen::cli
