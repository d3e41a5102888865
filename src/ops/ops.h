// Operational endpoints: health, status, metrics and startup progress.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "broker/broker.h"
#include "http/server.h"

namespace queen::ops {

// Optional callbacks through which other modules extend the responses. They run on a server or broker thread
// and must not block.
struct Extensions {
  // Returns the sink's status as JSON, or an empty string if there is no sink.
  std::function<std::string()> s3_status;
  // Returns complete metric families in the Prometheus text format.
  std::function<std::string()> metrics;
  // Appends process-level health warnings as (code, text) pairs.
  std::function<void(std::vector<std::pair<std::string, std::string>>&)> warnings;
};

// Adds `GET /health`, `GET /status`, `GET /metrics` and `GET /metrics/prometheus`. References must outlive
// the routes.
void add_routes(http::Routes& routes, broker::Broker& broker, std::string version,
                Extensions extensions = {});

// Returns the routes used during recovery. Every request gets 503 `{"status":"starting","progress":0.42}`
// with `Retry-After: 1`. `progress` returns 0..1 and must be thread-safe.
std::shared_ptr<http::Routes> starting_routes(std::function<double()> progress);

// Response builders, exposed for tests.
http::Response health_response(const broker::Health& health, std::string_view version);
http::Response status_response(std::string_view s3_status, const std::vector<broker::RetentionHold>& holds);
http::Response metrics_response(const broker::Metrics& metrics, const broker::Health& health);
http::Response starting_response(double progress);

}  // namespace queen::ops
