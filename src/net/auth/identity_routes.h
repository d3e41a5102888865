// The routes below /auth/ on the broker's listener, which has no users.
#pragma once

#include <string_view>

#include "auth/access.h"
#include "auth/oidc.h"

namespace queen::auth {

enum class Authentication : bool { off, on };
enum class TenantHeader : bool { ignored, read };  // QUEEN_TENANCY_HEADER

// `server_id` is reported as the cell. `provider` is null unless people sign in on this listener.
void add_identity_routes(RouteTable& routes, Authentication authentication, TenantHeader tenant_header,
                         std::string_view server_id, const OidcProvider* provider);

// The response of GET /auth/login, on the proxy's listener too.
http::Response redirect_to_dashboard();

inline constexpr std::string_view kAccessRoute = "/auth/access";

enum class Listener : bool { broker, proxy };
enum class Credential : std::uint8_t { missing, not_needed, token, session };

struct Capabilities {
  bool read = false, push = false;
  bool configure = false;    // change options, seek and replay
  bool remove = false;       // delete queues, groups and dead letters
  bool write_state = false;  // change keys and timers
  bool read_nodes = false;
};

// The response of GET /auth/access, from which the dashboard learns how to sign in and what to offer. The
// routes enforce access by themselves. The fields are described in docs/operations/dashboard.md.
// `tenant` is the broker tenant on which the caller's requests act, or empty if there is none. With a
// `provider`, the response tells the caller how to sign in there.
http::Response access_response(Listener listener, Credential credential, std::string_view subject,
                               std::string_view tenant, const Capabilities& can,
                               const OidcProvider* provider = nullptr);

}  // namespace queen::auth
