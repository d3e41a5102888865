// Tracks, per queue, the bytes that are past retention but held for a sink.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "broker/broker.h"

namespace queen::broker {

// Updated by the retention scanner. Thread-safe.
class RetentionHolds {
 public:
  // Adds one partition's bytes to the current round.
  void add(const std::string& tenant, const std::string& queue, const std::string& sink, std::uint64_t bytes);
  // Publishes the current round's totals and starts a new round.
  void end_round();

  // Returns the totals of the last complete round, ordered by tenant and queue.
  std::vector<RetentionHold> list() const;
  // Returns a warning that names the largest hold if holds make up at least half of `log_bytes`.
  std::optional<std::string> warning(std::uint64_t log_bytes) const;

 private:
  using ByQueue = std::map<std::pair<std::string, std::string>, RetentionHold>;
  mutable std::mutex mutex_;  // guards everything below
  ByQueue counting_;          // bounded by the queues that have a hold
  ByQueue published_;
};

}  // namespace queen::broker
