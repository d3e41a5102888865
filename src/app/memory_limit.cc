#include "app/memory_limit.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

namespace queen::app {
namespace {

// A container may see its own group at the mount point under the host's name for it, so missing directories
// are skipped. A file that says `max` does not parse, and is skipped too.
std::uint64_t lowest_limit(const std::string& mount, std::filesystem::path group, const char* file_name,
                           std::uint64_t lowest) {
  for (;; group = group.parent_path()) {
    std::uint64_t limit = 0;
    if (std::ifstream(mount + (group / file_name).string()) >> limit) lowest = std::min(lowest, limit);
    if (!group.has_relative_path()) return lowest;
  }
}

}  // namespace

std::uint64_t memory_limit(const std::string& root, std::uint64_t machine_bytes) {
  std::uint64_t limit = machine_bytes;
  std::ifstream groups(root + "/proc/self/cgroup");
  std::string id, controllers, group;
  while (std::getline(groups, id, ':') && std::getline(groups, controllers, ':') &&
         std::getline(groups, group)) {
    if (controllers.empty()) limit = lowest_limit(root + "/sys/fs/cgroup", group, "memory.max", limit);
    if (controllers == "memory")
      limit = lowest_limit(root + "/sys/fs/cgroup/memory", group, "memory.limit_in_bytes", limit);
  }
  return limit;
}

std::uint64_t machine_memory_bytes() {
  return static_cast<std::uint64_t>(::sysconf(_SC_PHYS_PAGES)) *
         static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
}

void fit_to_memory(broker::Settings& settings, std::uint64_t limit_bytes) {
  if (settings.memory.limit_bytes == 0) settings.memory.limit_bytes = limit_bytes;
  if (settings.dedup.bytes_max == 0)
    settings.dedup.bytes_max =
        std::min(broker::DedupSettings::kBytesDefault, settings.memory.limit_bytes / 4);
}

}  // namespace queen::app
