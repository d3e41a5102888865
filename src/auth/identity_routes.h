// The routes below /auth/ on the broker's listener, which has no users.
#pragma once

#include <string_view>
#include <vector>

#include "auth/route_access.h"
#include "http/server.h"

namespace queen::auth {

enum class Authentication : bool { off, on };
enum class TenantHeader : bool { ignored, read };  // QUEEN_TENANCY_HEADER

// Returns the access levels of the routes that it added. `server_id` is reported as the cell.
std::vector<RouteAccess> add_identity_routes(http::Routes& routes, Authentication authentication,
                                             TenantHeader tenant_header, std::string_view server_id);

// The response of GET /auth/login, on the proxy's listener too.
http::Response redirect_to_dashboard();

}  // namespace queen::auth
