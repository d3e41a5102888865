// Prometheus exposition of the broker's metrics.
#pragma once

#include <string_view>
#include <vector>

#include "broker/broker.h"
#include "http/server.h"

namespace queen::ops {

// Renders the metrics of the brokers of all Raft groups and appends `more`, which holds complete families,
// verbatim. Scans all queues, so call it through AdminService::post().
http::Response prometheus_response(const std::vector<broker::Broker*>& brokers, std::string_view more);

}  // namespace queen::ops
