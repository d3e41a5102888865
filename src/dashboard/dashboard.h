// Serves the dashboard's files, which are compiled into the program. They hold no data and need no
// credentials.
#pragma once

#include <vector>

#include "auth/route_access.h"
#include "http/server.h"

namespace queen::dashboard {

// Adds GET and HEAD for `/` and for each file below `/assets/`.
void add_routes(http::Routes& routes);

// Returns the access levels of those routes.
std::vector<auth::RouteAccess> route_levels();

}  // namespace queen::dashboard
