#include "app/process.h"

#include <dirent.h>
#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <memory>

namespace queen::app {
namespace {

constexpr std::int64_t kCountEveryUs = 5'000'000;

std::uint64_t count_open() {
  const std::unique_ptr<DIR, int (*)(DIR*)> stream(::opendir("/proc/self/fd"), ::closedir);
  if (!stream) return 0;
  std::uint64_t entries = 0;
  // NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread has this stream
  while (::readdir(stream.get()) != nullptr) ++entries;
  return entries > 3 ? entries - 3 : 0;  // without `.`, `..` and the stream itself
}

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

std::int64_t micros(const timeval& time) {
  return std::int64_t{time.tv_sec} * 1'000'000 + time.tv_usec;
}

}  // namespace

std::uint64_t raise_descriptor_limit() {
  constexpr std::uint64_t kUsualLimit = 1024;
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return kUsualLimit;
  const rlimit raised{.rlim_cur = limit.rlim_max, .rlim_max = limit.rlim_max};
  return setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur;
}

std::optional<std::string> DescriptorMonitor::warning() {
  const MutexLock lock(mutex_);
  const std::int64_t now = clock_.mono_us();
  if (!counted_at_ || now >= *counted_at_ + kCountEveryUs) {
    open_ = count_open();
    counted_at_ = now;
  }
  if (open_ < limit_ / 5 * 4) return std::nullopt;
  return fmt::format("{} of {} descriptors are open", open_, limit_);
}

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

broker::ProcessUsage SystemProcessProbe::use() {
  broker::ProcessUsage out;
  rusage used{};
  if (::getrusage(RUSAGE_SELF, &used) == 0) {
    out.cpu_user_us = micros(used.ru_utime);
    out.cpu_system_us = micros(used.ru_stime);
  }
  // proc(5): size, resident, in pages.
  std::ifstream file("/proc/self/statm");
  std::uint64_t size = 0, resident = 0;
  if (file >> size >> resident) {
    const auto page = static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
    out.virtual_bytes = size * page;
    out.rss_bytes = resident * page;
  }
  return out;
}

}  // namespace queen::app
