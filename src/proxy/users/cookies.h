// The session cookie (RFC 6265), and the requests on which it counts as a credential.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "http/server.h"
#include "proxy/users/settings.h"

namespace queen::proxy {

// Returns the value of the first cookie with this name in a Cookie header, or an empty view.
std::string_view find_cookie(std::string_view header, std::string_view name);

// Returns true if a browser sent the request for a page of another origin.
bool is_cross_origin(const http::Request& head, const UserSettings& settings);

// Returns the bearer credential or, without one, the session cookie; empty if there is neither. A browser
// attaches the cookie whoever caused the request, so it is ignored on a cross-origin request. It is also
// ignored on a navigation outside /auth/, because following a link to a pop would consume messages. The view
// borrows from `head`.
std::string_view session_credential(const http::Request& head, const UserSettings& settings);

// Returns the value of a Set-Cookie header for the response to `request`. A lifetime of 0 removes the cookie.
std::string session_cookie(const http::Request& request, const UserSettings& settings, std::string_view token,
                           std::int64_t lifetime_s);

}  // namespace queen::proxy
