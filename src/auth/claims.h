// Turns the claims of a token (RFC 7519) into an identity, and checks them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "auth/access.h"
#include "base/result.h"
#include "http/server.h"

namespace boost::json {
class object;  // NOLINT(readability-identifier-naming): declared by Boost
}

namespace queen::auth {

struct ClaimRules {
  std::string issuer, audience;  // each is required unless it is empty
  std::int64_t clock_skew_s = 30;
  std::string role_claim = "role";    // holds one role
  std::string roles_claim = "roles";  // holds a list of roles
  // The names of the roles. An empty name matches nothing.
  std::string admin = "admin", read_write = "read-write", read_only = "read-only", write_only = "write-only";
  // If not empty, this claim is required. It holds the UUID of the token's tenant, or `*` for any tenant.
  std::string tenant_claim;
};

// The times of a token, in seconds since the epoch.
struct Lifetime {
  std::optional<double> expires, not_before, issued;
};

struct Identity final : http::Principal {
  Roles roles;
  Lifetime lifetime;
};

// Errors of both: invalid, with the text for the client.
Result<Identity> read_claims(const boost::json::object& claims, const ClaimRules& rules,
                             std::int64_t wall_us);
Status check_lifetime(const Lifetime& lifetime, const ClaimRules& rules, std::int64_t wall_us);

}  // namespace queen::auth
