// Operational endpoints: health, status, metrics and startup progress.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "auth/access.h"
#include "broker/broker.h"
#include "broker/health.h"
#include "broker/replicas.h"
#include "http/server.h"
#include "placement/agent.h"

namespace queen::ephemeral {
class Engine;
}

namespace queen::ops {

using Warnings = std::vector<std::pair<std::string, std::string>>;  // (code, text)

// Optional callbacks through which other modules extend the responses. They run on a server or broker thread
// and must not block.
struct Extensions {
  // Returns the sink's status as JSON, or an empty string if there is no sink.
  std::function<std::string()> s3_status;
  // Returns complete metric families in the Prometheus text format. Runs on an admin thread.
  std::function<std::string()> metrics;
  // Appends process-level health warnings.
  std::function<void(Warnings&)> warnings;
  const placement::Agent* placement = nullptr;  // outlives the routes; null without placement
};

// Adds `GET /health`, `GET /status`, `GET /metrics` and `GET /metrics/prometheus`. `replicas` must outlive
// the routes.
void add_routes(auth::RouteTable& routes, const broker::Replicas& replicas, std::string version,
                Extensions extensions = {});

// Returns the routes used during recovery. Every request gets 503 `{"status":"starting","progress":0.42}`
// with `Retry-After: 1`. `progress` returns 0..1 and must be thread-safe.
std::shared_ptr<http::Routes> starting_routes(std::function<double()> progress);

struct ReplicaHealth : broker::Health {
  ReplicaHealth(broker::Health health = {}) : Health(std::move(health)) {}  // NOLINT: implicit by design
  std::optional<std::size_t> group;                                         // if there are several
  // Not with placement, where a group without a majority would take all its nodes out of the load balancer.
  bool decides_readiness = true;
};

// Response builders, exposed for tests. The vectors have one element for each replica, that of group 0 first.
using GroupHealth = std::vector<ReplicaHealth>;
http::Response health_response(const GroupHealth& groups, std::string_view version,
                               const Warnings& of_process = {});
http::Response status_response(std::string_view s3_status, const GroupHealth& groups);
http::Response metrics_response(const std::vector<const broker::Metrics*>& metrics,
                                const GroupHealth& groups);
http::Response starting_response(double progress);
// Renders the metrics of all replicas and appends `more`, which holds complete families,
// verbatim. The response may be large, so call it through AdminService::post().
http::Response prometheus_response(const broker::Replicas& replicas, const Warnings& of_process,
                                   std::string_view more);

// Returns complete families for the engine of each Raft group, which is null or may use `bytes_max` of
// memory. Visits every ephemeral queue, so call it through AdminService::post().
std::string ephemeral_metrics(std::span<const ephemeral::Engine* const> engines, std::int64_t bytes_max,
                              std::size_t series_max);

// Returns complete families.
std::string placement_metrics(const placement::View& view);

}  // namespace queen::ops
