#include "app/memory_limit.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "base/text.h"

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

void fit_to_memory(NodeSettings& settings, const config::Lookup& environment, std::uint64_t limit_bytes) {
  constexpr std::uint64_t kBudgetBytesMin = 4 << 20;
  broker::Settings& broker = settings.broker;
  if (broker.memory.limit_bytes == 0) broker.memory.limit_bytes = limit_bytes;
  const std::uint64_t limit = broker.memory.limit_bytes;
  if (broker.dedup.bytes_max == 0)
    broker.dedup.bytes_max = std::min(broker::DedupSettings::kBytesDefault, limit / 4);
  if (broker.memory.tenant_bytes_max == 0)
    broker.memory.tenant_bytes_max = std::max(limit / 8, kBudgetBytesMin);

  const auto fit = [&]<class Number>(const char* name, Number& bytes, std::uint64_t divisor) {
    if (!trim(environment(name).value_or("")).empty()) return;
    bytes = std::min(bytes, static_cast<Number>(std::max(limit / divisor, kBudgetBytesMin)));
  };
  const std::uint64_t groups = settings.groups.tenants.count();
  if (settings.sink) fit("QUEEN_S3_MEMORY_MB", settings.sink->node.memory_bytes, 4);
  fit("QUEEN_EPHEMERAL_MAX_BYTES", settings.api.ephemeral.node_bytes_max, 8);
  fit("QUEEN_RAFT_ADMIT_MAX_MB", broker.admit_bytes_max, 16 * groups);
  if (broker.raft) fit("QUEEN_RAFT_LOG_CACHE_MB", broker.raft->cache_bytes_max, 16 * groups);
  // A body is copied while it is parsed, and is received even if the watermark then rejects it.
  fit("QUEEN_HTTP_BODY_BUDGET_MB", settings.http.body_budget_bytes, 32);
  std::uint64_t response_bytes = broker.responses->bytes_max();
  fit("QUEEN_RESPONSE_BUDGET_MB", response_bytes, 16);
  settings.api.responses = broker.responses = std::make_shared<ResponseBudget>(response_bytes);
}

}  // namespace queen::app
