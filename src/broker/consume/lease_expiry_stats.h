// Counts expired leases by consumer group, and logs messages whose lease expires repeatedly.
#pragma once

#include <map>
#include <mutex>
#include <string>
#include <tuple>
#include <vector>

#include "base/log.h"
#include "broker/broker.h"

namespace queen::broker {

// Thread-safe.
class ExpiryStats {
 public:
  explicit ExpiryStats(Logger log) : log_(std::move(log)) {}

  // `claim` replaced an expired lease.
  void record(const std::string& tenant, const std::string& queue, const std::string& group,
              const machine::PopClaim& claim);
  std::vector<Health::ExpiredLeases> list() const;

 private:
  struct Counts {
    std::uint64_t all = 0, repeated = 0;
  };

  Logger log_;
  mutable std::mutex mutex_;                                                    // guards counts_
  std::map<std::tuple<std::string, std::string, std::string>, Counts> counts_;  // by tenant, queue and group
};

}  // namespace queen::broker
