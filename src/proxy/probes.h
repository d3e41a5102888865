// The routes for probes and monitoring on the proxy's listener.
#pragma once

#include <string_view>

#include "proxy/context.h"

namespace queen::proxy {

// Adds /healthz, /health, /metrics and /metrics/prometheus. `context` must outlive the routes.
void add_probe_routes(http::Routes& routes, const Context& context);
bool is_probe_route(std::string_view pattern);
// Requires the control plane's token for metrics.
http::Verdict guard_probe_route(const Context& context, const http::Request& head);

}  // namespace queen::proxy
