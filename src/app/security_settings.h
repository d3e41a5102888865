// The settings that protect the HTTP listeners: tokens, TLS and the browser policy.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "auth/browser_policy.h"
#include "auth/jwks_download.h"
#include "auth/token_verifier.h"
#include "base/result.h"
#include "config/settings.h"
#include "http/server.h"

namespace queen::app {

struct JwtSettings {
  auth::TokenSettings tokens;
  std::optional<auth::JwksLocation> jwks;
  std::int64_t jwks_refresh_us = 0;
  std::vector<std::string> skip_paths;
};

struct SecuritySettings {
  std::optional<JwtSettings> jwt;  // set if JWT_ENABLED is on
  std::optional<http::TlsFiles> tls;
  auth::BrowserSettings browser;  // of the broker's listener
  std::vector<config::Warning> warnings;
};

// `ca_file` is SSL_CERT_FILE. Fails with Errc::invalid, naming the variable, if a value is malformed or if no
// token could ever be verified.
Result<SecuritySettings> read_security_settings(const config::Values& values, const std::string& host_name,
                                                const std::string& ca_file);

}  // namespace queen::app
