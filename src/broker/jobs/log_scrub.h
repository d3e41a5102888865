// Verifies the log files in the background at a limited rate.
#pragma once

#include <atomic>
#include <memory>

#include "base/async/executor.h"
#include "base/log.h"
#include "qlog/queue_logs.h"

namespace queen::broker {

// start() and stop() are thread-safe; everything else runs on the executor.
class LogScrub {
 public:
  // The references must outlive it, and the executor must be stopped first. A rate of 0 disables the scrub.
  LogScrub(qlog::QueueLogs& logs, Executor& executor, std::uint64_t bytes_per_second, Logger log);

  void start();
  // No further step begins.
  void stop() { stopping_.store(true, std::memory_order_relaxed); }

 private:
  void tick();

  Executor& executor_;
  const std::uint64_t bytes_per_second_;
  Logger log_;
  std::unique_ptr<qlog::LogScrub> scrub_;
  std::uint64_t round_bytes_ = 0, round_files_ = 0;
  std::int64_t round_began_us_ = 0;
  std::atomic<bool> stopping_{false};
};

}  // namespace queen::broker
