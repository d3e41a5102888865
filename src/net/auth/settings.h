// The settings of tokens and of the browser policy on the broker's listener.
#pragma once

#include "auth/browser_policy.h"
#include "auth/jwks.h"
#include "auth/token_verifier.h"
#include "config/reader.h"

namespace queen::auth {

struct JwtSettings {
  TokenSettings tokens;
  std::optional<JwksLocation> jwks;
  std::int64_t jwks_refresh_us = kHourUs;
  std::vector<std::string> skip_paths, operators;
};

struct Settings {
  std::optional<JwtSettings> jwt;    // set if JWT_ENABLED is on
  std::optional<OidcSettings> oidc;  // set if QUEEN_OIDC_ISSUER is
  BrowserSettings browser;
};

// Also fails `in` if no token could ever be verified.
Settings read_settings(config::Reader& in, std::string_view host_name, const std::string& bind_address);

// Parses a list of `group=role`. Fails `in` unless `is_role` accepts each role; `roles` describes them.
std::vector<GroupRole> parse_group_roles(config::Reader& in, const config::Setting& setting,
                                         bool (*is_role)(std::string_view), std::string_view roles);

}  // namespace queen::auth
