// Finds the memory limit of this process, and derives the settings that depend on it.
#pragma once

#include <cstdint>
#include <string>

#include "app/settings.h"

namespace queen::app {

// Returns the lowest limit in bytes of the process's cgroup and its ancestors, or `machine_bytes` if that is
// lower. Reads cgroup v2 and v1 (cgroups(7)) at their usual mount points. `root` is prepended to every path.
std::uint64_t memory_limit(const std::string& root, std::uint64_t machine_bytes);
std::uint64_t machine_memory_bytes();

// Sets the memory limit, if it is 0, to `limit_bytes`. Then lowers each memory budget that `environment` does
// not set to a share of the limit (docs/operations/sizing.md).
void fit_to_memory(NodeSettings& settings, const config::Lookup& environment, std::uint64_t limit_bytes);

}  // namespace queen::app
