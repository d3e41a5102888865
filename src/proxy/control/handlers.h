// The handlers of the control plane's routes, and the errors that they share. Handlers run on the executor.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "proxy/control/control.h"
#include "proxy/json_body.h"

namespace queen::proxy::control {

inline constexpr std::size_t kRowsPerDeletionStep = 200;

using Handler = Task<http::Response>(ControlPlane plane, http::Request request);
template <class T>
using OrResponse = tl::expected<T, http::Response>;

// provisioning.cc
Handler bootstrap, provision, create_tenant, create_cluster, create_key, revoke_key;
Handler set_password, delete_user;
// tenants.cc
Handler set_tenant_status, purge_tenant, delete_tenant;
// clusters.cc
Handler list_clusters, get_cluster, list_queues, configure_queue, set_overrides, set_cluster_status,
    list_keys, get_usage, get_activity;

// Returns 404. `kind` is `cluster` or `user`, and the code is `<kind>_unknown`.
http::Response unknown_response(std::string_view kind, std::string_view name);
// Returns 409 `deleting`. `kind` is `tenant` or `cluster`.
http::Response deleting_response(std::string_view kind, std::string_view slug);
// Returns 409 `system_tenant` unless the cluster has a broker tenant of its own.
std::optional<http::Response> check_own_tenant(const Context& context, const Cluster& cluster);

using Overrides = std::map<std::string, Limit>;
// Accepts an object of limits, or null for none. Errors: invalid.
Result<Overrides> parse_overrides(const boost::json::value& value);

}  // namespace queen::proxy::control
