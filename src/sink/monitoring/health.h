// Tracks whether the queues on this node keep up with the log. Times are monotonic µs. Not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace queen::sink {

struct HealthStatus {
  bool ok = true;
  std::size_t queues = 0;  // number of tracked queues
  std::string queue;       // if not ok, the first stale queue by name
  std::int64_t stale_us = 0;
  std::int64_t limit_us = 0;
};

class Health {
 public:
  explicit Health(std::int64_t max_window_us);
  // Starts tracking a queue. A queue that is already tracked keeps its last report.
  void begin(const std::string& queue, std::int64_t now_us);
  void report(const std::string& queue, std::int64_t lag_us, std::int64_t now_us);
  // Stops tracking a queue that is held elsewhere, fenced, drained or missing. Failed queues stay tracked.
  void forget(const std::string& queue);
  // Returns the last reported lag plus the age of that report, or nullopt for an untracked queue.
  std::optional<std::int64_t> stale_us(const std::string& queue, std::int64_t now_us) const;
  // Reports unhealthy if any queue is stale by more than max(3 × max_window_us, 30 s).
  HealthStatus status(std::int64_t now_us) const;

 private:
  struct Queue {
    std::int64_t since_us = 0;  // time of the last report, or of begin()
    std::int64_t lag_us = 0;
  };
  std::int64_t limit_us_;
  std::map<std::string, Queue> queues_;  // bounded by the queues of the sink
};

}  // namespace queen::sink
