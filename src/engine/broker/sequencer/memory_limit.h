// Rejects writes that grow the data while the process is near its memory limit, so that it is not killed
// while consumers can still drain it. Thread-safe, except that one thread calls check().
#pragma once

#include <atomic>
#include <string>
#include <utility>

#include "base/log.h"
#include "broker/settings.h"

namespace queen::broker {

class MemoryLimit {
 public:
  MemoryLimit(MemorySettings settings, Logger log) : settings_(std::move(settings)), log_(std::move(log)) {}

  // True from when memory usage reaches `high_pct` until it falls below `low_pct`. The settings, errors and
  // log events call these thresholds watermarks.
  bool reached() const { return reached_.load(std::memory_order_relaxed); }
  // True while this node or another voter of the group has reached its memory limit.
  bool refuses_growth() const { return reached() || short_voter_.load(std::memory_order_relaxed) != 0; }
  // Returns the process's memory usage as of the last check().
  std::uint64_t used_bytes() const { return used_bytes_; }
  // Returns the memory that one checkpoint may take: half of what the process has left. Usage above
  // `high_pct` percent, where writes are refused, is not counted, so the result stops shrinking there.
  std::uint64_t checkpoint_budget_bytes() const;
  // The memory that new rows may take. It is 0 while refuses_growth() is true.
  std::int64_t free_bytes() const;
  // Returns the error for a refused write, which names the usage, the limit and the remedy.
  std::string error_text() const;
  // Measures the process's memory and updates reached(). Measures nothing if there is no limit.
  void check();

 private:
  const MemorySettings settings_;
  Logger log_;
  std::atomic<bool> reached_{false};
  std::atomic<std::uint64_t> used_bytes_{0}, short_voter_{0};
};

}  // namespace queen::broker
