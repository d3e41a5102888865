// The names of a cluster's queues and partitions, for the limits on their numbers.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>

#include "api/common/request_policy.h"
#include "base/time_units.h"
#include "broker/quota/tenant_footprint.h"
#include "proxy/directory/model.h"
#include "proxy/gateway/violation.h"

namespace queen::proxy {

// Returns which names the limits need.
broker::NameDetail name_detail_for(const Limits& limits);

// Holds the names of the last measurement and those that were admitted since. Not thread-safe.
class NameRegistry {
 public:
  using Destinations = std::span<const api::RequestSummary::Destination>;
  // An admitted name that no measurement shows counts for this long, which is the longest request deadline.
  static constexpr std::int64_t kUnconfirmedUs = kMinuteUs;

  // Returns the names that count towards a limit and are not known yet.
  broker::PartitionsByQueue missing(Destinations destinations, const Limits& limits) const;
  // Returns the limit that creating the missing names would exceed. Existing names always pass.
  std::optional<Violation> check(Destinations destinations, const Limits& limits) const;
  // Records names that have passed check().
  void add(Destinations destinations, const Limits& limits, std::int64_t now_us);
  // Lets the next measurement free the names of a deleted queue. Until then they count, because pending
  // timers and requests in flight may create them again.
  void release(const std::string& queue);
  void set_measured(broker::PartitionsByQueue measured, std::int64_t now_us);

 private:
  broker::PartitionsByQueue names_;
  // When each (queue, partition) was admitted. The partition is empty for the queue itself.
  std::map<std::pair<std::string, std::string>, std::int64_t> unconfirmed_;
};

}  // namespace queen::proxy
