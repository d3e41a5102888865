// Prometheus exposition of the broker's metrics.
#pragma once

#include <string_view>
#include <vector>

#include "broker/broker.h"
#include "http/server.h"
#include "ops/ops.h"

namespace queen::ops {

// Renders the metrics of the brokers of all Raft groups and appends `more`, which holds complete families,
// verbatim. The response may be large, so call it through AdminService::post().
http::Response prometheus_response(const std::vector<broker::Broker*>& brokers, const Warnings& of_process,
                                   std::string_view more);

}  // namespace queen::ops
