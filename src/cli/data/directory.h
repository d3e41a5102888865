// Locks a data directory for read-only access.
#pragma once

#include <memory>
#include <string>

#include "base/result.h"

namespace queen::cli {

// Prevents a node from starting on the directory until destroyed.
class SharedDirectoryLock {
 public:
  explicit SharedDirectoryLock(int fd) : fd_(fd) {}
  ~SharedDirectoryLock();
  SharedDirectoryLock(const SharedDirectoryLock&) = delete;
  SharedDirectoryLock& operator=(const SharedDirectoryLock&) = delete;

 private:
  int fd_;  // -1 if there is no LOCK file
};

// Takes a shared lock. If the LOCK file is missing, succeeds without creating it. Errors: not_found (not a
// data directory), busy (a node is running), unavailable.
Result<std::unique_ptr<SharedDirectoryLock>> lock_directory_shared(const std::string& directory);

}  // namespace queen::cli
