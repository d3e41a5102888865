// The control plane: `/api/cp/*`, described in docs/reference/control-plane.md.
#pragma once

#include <optional>
#include <string_view>

#include "proxy/context.h"
#include "proxy/gateway/quotas.h"
#include "proxy/usage/meter.h"
#include "proxy/users/passwords.h"

namespace queen::proxy {

inline constexpr std::string_view kControlRoutePrefix = "/api/cp/";

// All of these outlive every request.
struct ControlPlane {
  Context& context;
  Meter& meter;
  const Quotas& quotas;
  Passwords& passwords;
};

// Adds every route, except those of sinks.h, and a 404 for other paths under kControlRoutePrefix.
void add_control_routes(http::Routes& routes, ControlPlane plane);

// Returns 404 if no token is configured, and 401 unless the request has it in `x-queen-cp-token`.
std::optional<http::Response> check_control_token(const Context& context, const http::Request& head);
// Decides on a request whose route starts with kControlRoutePrefix, and attaches the audit filter.
http::Verdict guard_control_route(const Context& context, const http::Request& head);

// Writes the plans at the first start and the tenant of QUEEN_PROXY_BOOTSTRAP_*, retrying until it succeeds
// or `stop` is set. Spawn it once on the proxy's executor.
Task<void> seed_directory(Context& context, Passwords& passwords, Signal& stop);

}  // namespace queen::proxy
