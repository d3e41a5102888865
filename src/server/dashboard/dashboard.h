// Serves the dashboard's files, which are compiled into the program. They hold no data and need no
// credentials.
#pragma once

#include "auth/access.h"
#include "auth/oidc.h"

namespace queen::dashboard {

// Adds GET and HEAD for `/` and for each file below `/assets/`. The page may connect to `provider`, which may
// be null and must outlive the last request.
void add_routes(auth::RouteTable& routes, const auth::OidcProvider* provider);

}  // namespace queen::dashboard
