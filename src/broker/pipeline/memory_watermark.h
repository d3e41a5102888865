// Rejects writes that grow the data while the process is near its memory limit, so that it is not killed
// while consumers can still drain it. Thread-safe, except that one thread calls check().
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/result.h"
#include "broker/settings.h"

namespace queen::broker {

class MemoryWatermark {
 public:
  MemoryWatermark(MemorySettings settings, Logger log)
      : settings_(std::move(settings)), log_(std::move(log)) {}

  // True from when usage reaches the high watermark until it falls below the low one.
  bool closed() const { return closed_.load(std::memory_order_relaxed); }
  // As of the last check().
  std::uint64_t used_bytes() const { return used_bytes_; }
  // The memory that one checkpoint may take: half of what is free, or of what the high watermark keeps free.
  std::uint64_t checkpoint_budget_bytes() const;
  // Counts `bytes` that are about to be allocated as used, until the next check(). Errors: full, if they do
  // not fit below the limit. Its text begins with "needs".
  Status reserve(std::uint64_t bytes);
  // Like reserve(), but later reservations also count `bytes` until the result is destroyed, for memory that
  // may be allocated only after the next check(). The result may outlive this.
  using Reservation = std::shared_ptr<const void>;
  Result<Reservation> reserve_until_released(std::uint64_t bytes);
  // Names the usage, the limit and the remedy.
  std::string error_text() const;
  // Measures the process and updates closed(). Does nothing if there is no limit.
  void check();

 private:
  const MemorySettings settings_;
  Logger log_;
  std::atomic<bool> closed_{false};
  std::atomic<std::uint64_t> used_bytes_{0};
  const std::shared_ptr<std::atomic<std::uint64_t>> held_bytes_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
};

}  // namespace queen::broker
