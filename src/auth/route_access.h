// The access level of one route of a listener.
#pragma once

#include <string_view>

#include "auth/access.h"
#include "http/server.h"

namespace queen::auth {

// Whether a route concerns only the caller's tenant, or the node and other tenants too.
enum class Reach : bool { tenant, node };

struct RouteAccess {
  http::Method method;
  std::string_view pattern;  // as given to http::Routes::add; static storage
  Access access;
  Reach reach = Reach::node;
  bool audited = false;  // its calls are audited like those of an admin route
};

}  // namespace queen::auth
