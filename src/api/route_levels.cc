#include "api/route_levels.h"

#include <algorithm>
#include <array>

#include "api/common/context.h"

namespace queen::api {
namespace {

// The routes that report on or change the node, or that take a tenant as an argument.
constexpr auto kNodePrefixes =
    std::to_array<std::string_view>({"/api/v1/system/", "/api/v1/raft/", "/api/v1/ephemeral/_"});
constexpr auto kNodePatterns = std::to_array<std::string_view>(
    {"/api/v1/status", "/api/v1/status/buffers", "/api/v1/stats/refresh", "/api/v1/analytics/system-metrics",
     "/api/v1/analytics/worker-metrics", "/api/v1/resources/quota", "/api/v1/resources/tenant"});

// The routes below the admin level that change a configuration or discard data.
constexpr auto kAuditedPatterns = std::to_array<std::string_view>(
    {"/api/v1/configure", "/api/v1/consumer-groups/:group/queues/:queue/seek",
     "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/seek",
     "/api/v1/consumer-groups/:group/subscription", "/api/v1/messages/:partitionId/:transactionId",
     "/api/v1/ephemeral/configure", "/api/v1/ephemeral/reset", "/api/v1/lake/queues/:queue/columns",
     "/streams/v1/queries"});

bool has_audited_calls(const Route& route) {
  return route.method != http::Method::get && std::ranges::count(kAuditedPatterns, route.pattern) > 0;
}

auth::Reach reach_of(std::string_view pattern) {
  const bool node =
      std::ranges::count(kNodePatterns, pattern) > 0 ||
      std::ranges::any_of(kNodePrefixes, [&](auto prefix) { return pattern.starts_with(prefix); });
  return node ? auth::Reach::node : auth::Reach::tenant;
}

}  // namespace

std::vector<auth::RouteAccess> route_levels() {
  std::vector<auth::RouteAccess> out;
  for (const Route& route : api_routes())
    out.push_back(
        {route.method, route.pattern, route.access, reach_of(route.pattern), has_audited_calls(route)});
  out.push_back({http::Method::get, "/openapi.json", auth::Access::read_only, auth::Reach::tenant});
  return out;
}

}  // namespace queen::api
