#include "broker/sequencer/memory_limit.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

namespace queen::broker {
namespace {
// The least memory that a checkpoint is allowed. With less, nearly every entry would wait for a checkpoint of
// its own.
constexpr std::uint64_t kCheckpointBudgetMin = 4 << 20;
}  // namespace

void MemoryLimit::check() {
  if (settings_.short_voter) short_voter_ = settings_.short_voter().value;
  if (settings_.limit_bytes == 0) return;

  used_bytes_ = settings_.used_bytes();
  const double pct = 100.0 * static_cast<double>(used_bytes()) / static_cast<double>(settings_.limit_bytes);
  const bool is_reached = pct >= (reached() ? settings_.low_pct : settings_.high_pct);
  if (reached_.exchange(is_reached) == is_reached) return;

  log_.warn("memory_watermark",
            {{"pressure", is_reached}, {"used_bytes", used_bytes()}, {"limit_bytes", settings_.limit_bytes}});
}

std::uint64_t MemoryLimit::checkpoint_budget_bytes() const {
  if (settings_.limit_bytes == 0) return std::numeric_limits<std::uint64_t>::max();
  const auto high =
      static_cast<std::uint64_t>(static_cast<double>(settings_.limit_bytes) * settings_.high_pct / 100);
  return std::max((settings_.limit_bytes - std::min(used_bytes(), high)) / 2, kCheckpointBudgetMin);
}

std::int64_t MemoryLimit::free_bytes() const {
  if (settings_.limit_bytes == 0) return std::numeric_limits<std::int64_t>::max();
  if (refuses_growth()) return 0;
  return static_cast<std::int64_t>(settings_.limit_bytes - std::min(used_bytes(), settings_.limit_bytes));
}

std::string MemoryLimit::error_text() const {
  if (const std::uint64_t voter = short_voter_; voter != 0 && !reached())
    return fmt::format(
        "node {}, which has a replica of this data, is near its memory limit; retry later, delete "
        "unused data, raise its limit or add a node",
        voter);
  return fmt::format(
      "this node uses {} MiB of its memory limit of {} MiB, and accepts new data again below {}%; retry "
      "later, delete unused queues, keys, timers or dead letters, or raise the limit (the cgroup's, or "
      "QUEEN_MEMORY_LIMIT_MB)",
      used_bytes() >> 20, settings_.limit_bytes >> 20, settings_.low_pct);
}

}  // namespace queen::broker
