// /auth/me, /auth/login and /auth/logout on the broker's listener, which has no users. A dashboard calls them
// to find out whether it needs the proxy.
#pragma once

#include <string_view>
#include <vector>

#include "auth/route_access.h"
#include "http/server.h"

namespace queen::auth {

enum class Authentication : bool { off, on };

// Returns the access levels of the routes that it added. `server_id` is reported as the cell.
std::vector<RouteAccess> add_identity_routes(http::Routes& routes, Authentication authentication,
                                             std::string_view server_id);

}  // namespace queen::auth
