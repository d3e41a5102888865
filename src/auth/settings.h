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
  std::vector<std::string> skip_paths;
};

struct Settings {
  std::optional<JwtSettings> jwt;  // set if JWT_ENABLED is on
  BrowserSettings browser;
};

// Also fails `in` if no token could ever be verified.
Settings read_settings(config::Reader& in, std::string_view host_name);

}  // namespace queen::auth
