// Prometheus exposition of the broker's metrics.
#pragma once

#include <string_view>

#include "broker/broker.h"
#include "http/server.h"

namespace queen::ops {

// Renders the metrics and appends `more`, which holds complete families, verbatim. Scans all queues, so call
// it through AdminService::post().
http::Response prometheus_response(broker::Broker& broker, std::string_view more);

}  // namespace queen::ops
