// Moves a node's queues to other nodes if it cannot use the bucket and they can.
//
// A node whose requests have failed for one lease time stops counting as present, and keeps the KV row
// `unreachable` alive. Other nodes then probe the bucket, and keep the row `reachable` alive while that
// succeeds. If the first node still fails after it has seen that row, it yields: it releases its leases and
// claims none. While no node reaches the bucket nothing moves, because the owners' buffers may hold records
// that the log no longer has.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "sink/context/sink_context.h"
#include "sink/ownership/presence.h"

namespace queen::sink {

// Used on the sink's executor. The arguments of the constructor must outlive it.
class BucketMonitor {
 public:
  BucketMonitor(SinkContext& sink, Presence& presence, Interrupt& interrupt)
      : sink_(sink), presence_(presence), interrupt_(interrupt) {}

  // Both run until the sink stops. They are separate because a probe can take minutes.
  Task<void> watch();
  Task<void> probe();
  // Call it when the sink stops.
  void cancel_probe();

 private:
  // Returns how long all requests of this node have failed.
  std::int64_t failing_for_us();
  Task<void> announce(std::string key);
  void set_unreachable(bool unreachable);
  void set_reachable_from(const std::string& instance);

  SinkContext& sink_;
  Presence& presence_;
  Interrupt& interrupt_;
  BucketFailures seen_;
  // The monotonic times at which the first and the last of the current failures were seen.
  std::int64_t failing_since_us_ = 0, failed_at_us_ = 0;
  bool unreachable_ = false;  // the bucket is unreachable from this node
  bool requested_ = false;    // the row `unreachable` exists
  bool probing_ = false;
  std::optional<std::uint64_t> failures_at_offer_;  // BucketFailures::count when `reachable` was first seen
};

}  // namespace queen::sink
