// Turns the claims of a token (RFC 7519) into an identity, and checks them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "auth/access.h"
#include "auth/principal.h"
#include "base/result.h"

namespace boost::json {
class object;  // NOLINT(readability-identifier-naming): declared by Boost
}

namespace queen::auth {

struct OidcSettings;

// Gives a role to the people in a group of the OpenID provider.
struct GroupRole {
  std::string group, role;
};

// The error for a token that has `aud` while ClaimRules::audience is empty.
inline constexpr std::string_view kAudienceNotSet = "Token has an audience, and JWT_AUDIENCE is not set";

struct ClaimRules {
  std::string issuer;    // required unless it is empty
  std::string audience;  // if empty, a token must have none
  std::int64_t clock_skew_s = 30;
  std::string role_claim = "role";    // holds one role
  std::string roles_claim = "roles";  // holds a list of roles
  // The names of the roles. An empty name matches nothing.
  std::string admin = "admin", read_write = "read-write", read_only = "read-only", write_only = "write-only";
  // If not empty, this claim is required. It holds the UUID of the token's tenant, or `*` for any tenant.
  std::string tenant_claim;
  std::vector<GroupRole> group_roles;  // for ID tokens, whose role claims are not read
};

// The times of a token, in seconds since the epoch.
struct Lifetime {
  std::optional<double> expires, not_before, issued;
};

struct Identity final : Principal {
  Roles roles;
  Lifetime lifetime;
  std::vector<std::string> group_roles;  // of a person, in the order of ClaimRules::group_roles
};

// Errors of all: invalid, with the text for the client.
Result<Identity> read_claims(const boost::json::object& claims, const ClaimRules& rules,
                             std::int64_t wall_us);
Status check_lifetime(const Lifetime& lifetime, const ClaimRules& rules, std::int64_t wall_us);
// Succeeds if the token says that the provider has issued it to our client.
Status check_id_token_parties(const boost::json::object& claims, const OidcSettings& oidc);
// Reads an ID token. Its subject is `<issuer>#<sub>`, because only that pair identifies a person (OpenID
// Connect Core, section 5.7).
Result<Identity> read_person(const boost::json::object& claims, const ClaimRules& rules,
                             const OidcSettings& oidc, std::int64_t wall_us);

}  // namespace queen::auth
