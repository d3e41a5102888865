// What the operating system says about the descriptors, memory and CPU time of this process.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/clock.h"
#include "base/mutex.h"
#include "broker/metrics.h"

namespace queen::app {

// Raises the soft limit on open files to the hard one, and returns the limit that then applies.
std::uint64_t raise_descriptor_limit();

// Thread-safe. The count is cached for five seconds.
class DescriptorMonitor {
 public:
  DescriptorMonitor(Clock& clock, std::uint64_t limit) : clock_(clock), limit_(limit) {}
  // Returns a warning if at least 80% of the limit is in use.
  std::optional<std::string> warning();

 private:
  Clock& clock_;
  const std::uint64_t limit_;
  Mutex mutex_;
  std::optional<std::int64_t> counted_at_ GUARDED_BY(mutex_);
  std::uint64_t open_ GUARDED_BY(mutex_) = 0;
};

// Returns the lowest limit in bytes of the process's cgroup and its ancestors, or `machine_bytes` if that is
// lower. Reads cgroup v2 and v1 (cgroups(7)) at their usual mount points. `root` is prepended to every path.
std::uint64_t memory_limit(const std::string& root, std::uint64_t machine_bytes);
std::uint64_t machine_memory_bytes();

class SystemProcessProbe final : public broker::ProcessProbe {
 public:
  broker::ProcessUsage use() override;
};

}  // namespace queen::app
