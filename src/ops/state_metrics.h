// The Prometheus metrics of queues, consumer groups, timers, streams and ephemeral queues. Each family has at
// most QUEEN_METRICS_SERIES_MAX named series, and one with the label `overflow="true"` for all others.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "base/metrics_page.h"
#include "broker/broker.h"

namespace queen::ephemeral {
class Engine;
}

namespace queen::ops {

// Writes the latest samples of the Raft groups that this node leads. Does not read the store.
void write_state(MetricsPage& out, const std::vector<broker::Broker*>& brokers);

// Returns complete families for the engines of all Raft groups, each of which may use `bytes_max` of memory.
// Visits every ephemeral queue, so call it through AdminService::post().
std::string ephemeral_metrics(std::span<const ephemeral::Engine* const> engines, std::int64_t bytes_max,
                              std::size_t series_max);

}  // namespace queen::ops
