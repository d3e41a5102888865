// The entry point of the proxy's routes for people: login and the console. See docs/reference/console.md.
#pragma once

#include <string_view>

#include "http/server.h"
#include "proxy/context.h"
#include "proxy/gateway/quotas.h"
#include "proxy/usage/meter.h"
#include "proxy/users/passwords.h"
#include "proxy/users/sessions.h"

namespace queen::proxy {

// Everything here must outlive the routes.
struct UserServices {
  Context& context;
  const Sessions& sessions;
  Passwords& passwords;
  Meter& meter;
  const Quotas& quotas;
};

// Returns true for a route pattern that add_user_routes() adds: those under /auth/, /api/console/ and
// /.well-known/.
bool is_user_route(std::string_view pattern);

// Adds the routes and returns their guard, which must see every request for which is_user_route() is true.
http::Guard add_user_routes(http::Routes& routes, UserServices services);

}  // namespace queen::proxy
