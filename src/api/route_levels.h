// The access levels of the API's routes, for the guards of the listeners.
#pragma once

#include <vector>

#include "auth/route_access.h"

namespace queen::api {

// Returns one item for each route that add_routes() adds.
std::vector<auth::RouteAccess> route_levels();

}  // namespace queen::api
