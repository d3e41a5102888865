// The response of GET /auth/access, from which the dashboard learns how to sign in and what to offer. The
// routes enforce access by themselves. The fields are described in docs/operations/dashboard.md.
#pragma once

#include <cstdint>
#include <string_view>

#include "http/server.h"

namespace queen::auth {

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

// `tenant` is the broker tenant on which the caller's requests act, or empty if there is none.
http::Response access_response(Listener listener, Credential credential, std::string_view subject,
                               std::string_view tenant, const Capabilities& can);

}  // namespace queen::auth
