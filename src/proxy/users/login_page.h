// The login form for browsers.
#pragma once

#include <string_view>

#include "http/server.h"

namespace queen::proxy {

// Returns `next` if a browser would resolve it to a path on this host, and a default path otherwise.
std::string_view path_after_login(std::string_view next);

// Returns the form, which leads to `next` after a login. It shows `error` unless that is empty.
http::Response login_page(std::string_view next, std::string_view error);

}  // namespace queen::proxy
