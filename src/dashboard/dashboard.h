// Serves the dashboard's files, which are compiled into the program. They hold no data and need no
// credentials.
#pragma once

#include "auth/access.h"

namespace queen::dashboard {

// Adds GET and HEAD for `/` and for each file below `/assets/`.
void add_routes(auth::RouteTable& routes);

}  // namespace queen::dashboard
