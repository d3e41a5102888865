// The Directory, held in memory.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "proxy/directory/directory.h"

namespace queen::proxy {

// The difference between two revisions of the directory.
struct DirectoryDelta {
  std::uint64_t revision = 0;
  bool replaces_all = false;
  std::vector<DirectoryRow> put{};
  std::vector<DirectoryRow> remove{};  // only their ids are read
};

// A cluster whose tenant or plan is missing has no Account.
class MemoryDirectory : public Directory {
 public:
  // Readers see all of the delta or none of it.
  virtual void apply(DirectoryDelta delta) = 0;
};

std::unique_ptr<MemoryDirectory> make_memory_directory();

}  // namespace queen::proxy
