#include "app/security_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <sstream>

#include "base/text.h"
#include "base/time_units.h"
#include "config/address.h"

namespace queen::app {
namespace {

using Warnings = std::vector<config::Warning>;

constexpr const char* kJwtSecret = "JWT_SECRET";
constexpr const char* kJwtPublicKey = "JWT_PUBLIC_KEY";
constexpr const char* kJwksUrl = "JWT_JWKS_URL";
constexpr std::size_t kJwtSecretBytesMin = 32;  // RFC 7518, section 3.2

Error invalid_security_setting(std::string_view name, std::string_view reason) {
  return {Errc::invalid, fmt::format("{} is invalid: {}", name, reason)};
}

std::vector<std::string> comma_separated(const std::string& text) {
  std::vector<std::string> items;
  std::istringstream in(text);
  for (std::string item; std::getline(in, item, ',');)
    if (!trim(item).empty()) items.push_back(trim(item));
  return items;
}

bool accepts(const JwtSettings& jwt, auth::KeyType type) {
  return std::ranges::count(jwt.tokens.algorithms, type, &auth::Algorithm::key_type) > 0;
}

Status add_secret(const config::Values& values, JwtSettings& jwt, Warnings& warnings) {
  const std::string& secret = values.text(kJwtSecret);
  if (secret.find("-----BEGIN ") != std::string::npos)
    return invalid_security_setting(kJwtSecret, "it is a PEM key; put a public key in JWT_PUBLIC_KEY");
  if (secret.size() < kJwtSecretBytesMin)
    warnings.push_back({kJwtSecret, "", "a secret of fewer than 32 bytes can be guessed from any token"});
  jwt.tokens.keys.push_back(auth::hmac_key(secret));
  return {};
}

Status add_public_key(const config::Values& values, JwtSettings& jwt, Warnings& /*warnings*/) {
  auto key = auth::parse_public_key(trim(values.text(kJwtPublicKey)));
  if (!key) return invalid_security_setting(kJwtPublicKey, key.error().what);
  if (!accepts(jwt, key->type))
    return invalid_security_setting(kJwtPublicKey, "its type does not fit JWT_ALGORITHM");
  jwt.tokens.keys.push_back(*std::move(key));
  return {};
}

Status add_jwks(const config::Values& values, JwtSettings& jwt, Warnings& warnings) {
  const std::string url = trim(values.text(kJwksUrl));
  auto host = auth::jwks_host(url);
  if (!host) return invalid_security_setting(kJwksUrl, host.error().what);
  if (url.starts_with("http:") && !config::Address{*std::move(host)}.is_loopback())
    warnings.push_back({kJwksUrl, url, "without https, anyone on the network path can replace the keys"});
  jwt.jwks = {url, "", values.integer("JWT_JWKS_TIMEOUT_MS")};
  jwt.jwks_refresh_us = values.integer("JWT_JWKS_REFRESH_INTERVAL") * kSecondUs;
  return {};
}

Status read_keys(const config::Values& values, JwtSettings& jwt, Warnings& warnings) {
  struct Source {
    const char* name;
    bool fits;
    Status (*add)(const config::Values&, JwtSettings&, Warnings&);
  };
  const bool asymmetric = accepts(jwt, auth::KeyType::rsa) || accepts(jwt, auth::KeyType::ed25519);
  const std::string algorithm = "JWT_ALGORITHM=" + trim(values.text("JWT_ALGORITHM"));
  std::string wanted;
  for (const Source& source :
       {Source{kJwtSecret, accepts(jwt, auth::KeyType::hmac), add_secret},
        Source{kJwtPublicKey, asymmetric, add_public_key}, Source{kJwksUrl, asymmetric, add_jwks}}) {
    if (source.fits) wanted += fmt::format("{}{}", wanted.empty() ? "" : " or ", source.name);
    if (!values.is_set(source.name)) continue;
    if (!source.fits) {
      warnings.push_back({source.name, "", "not used with " + algorithm});
    } else if (auto added = source.add(values, jwt, warnings); !added) {
      return added;
    }
  }
  if (jwt.tokens.keys.empty() && !jwt.jwks)
    return Error{Errc::invalid, fmt::format("JWT_ENABLED=true with {} needs {}", algorithm, wanted)};
  return {};
}

auth::ClaimRules claim_rules(const config::Values& values) {
  const auto text = [&values](const char* name) { return trim(values.text(name)); };
  return {.issuer = text("JWT_ISSUER"),
          .audience = text("JWT_AUDIENCE"),
          .clock_skew_s = values.integer("JWT_CLOCK_SKEW"),
          .role_claim = text("JWT_ROLES_CLAIM"),
          .roles_claim = text("JWT_ROLES_ARRAY_CLAIM"),
          .admin = text("JWT_ROLE_ADMIN"),
          .read_write = text("JWT_ROLE_READ_WRITE"),
          .read_only = text("JWT_ROLE_READ_ONLY"),
          .write_only = text("JWT_ROLE_WRITE_ONLY"),
          .tenant_claim = text("JWT_TENANT_CLAIM")};
}

Result<JwtSettings> read_jwt(const config::Values& values, Warnings& warnings) {
  JwtSettings jwt;
  const std::string algorithm = trim(values.text("JWT_ALGORITHM"));
  jwt.tokens.algorithms = auth::algorithms_named(algorithm);
  if (jwt.tokens.algorithms.empty()) {
    return invalid_security_setting("JWT_ALGORITHM=" + algorithm,
                                    "use HS256, HS384, HS512, RS256, RS384, RS512, EdDSA or auto");
  }
  if (auto keys = read_keys(values, jwt, warnings); !keys) return std::move(keys).error();
  jwt.tokens.claims = claim_rules(values);
  if (jwt.tokens.claims.role_claim.empty() && jwt.tokens.claims.roles_claim.empty())
    return Error{Errc::invalid, "JWT_ROLES_CLAIM and JWT_ROLES_ARRAY_CLAIM are empty: no token has a role"};
  if (values.flag("QUEEN_TENANCY_HEADER") && jwt.tokens.claims.tenant_claim.empty())
    warnings.push_back({"JWT_TENANT_CLAIM", "", "unset, so any token may name any tenant in x-queen-tenant"});
  jwt.skip_paths = comma_separated(values.text("JWT_SKIP_PATHS"));
  return jwt;
}

Result<std::optional<http::TlsFiles>> read_listener_tls(const config::Values& values) {
  if (values.is_set("QUEEN_TLS_CERT") != values.is_set("QUEEN_TLS_KEY"))
    return Error{Errc::invalid, "set both QUEEN_TLS_CERT and QUEEN_TLS_KEY, or neither"};
  if (!values.is_set("QUEEN_TLS_CERT")) return std::optional<http::TlsFiles>();
  return std::optional(
      http::TlsFiles{trim(values.text("QUEEN_TLS_CERT")), trim(values.text("QUEEN_TLS_KEY"))});
}

bool consists_of_name_characters(std::string_view text, std::string_view also = "") {
  return !text.empty() && std::ranges::all_of(text, [also](char c) {
    return is_digit(c) || (c >= 'a' && c <= 'z') || c == '.' || c == '-' || c == '_' ||
           also.find(c) != std::string_view::npos;
  });
}

bool is_origin(std::string_view text) {
  if (text.ends_with('/')) text.remove_suffix(1);
  const std::size_t end = text.find("://");
  return end != std::string_view::npos && consists_of_name_characters(text.substr(0, end)) &&
         consists_of_name_characters(text.substr(end + 3), ":[]");
}

bool is_host_pattern(std::string_view text) {
  return consists_of_name_characters(text.starts_with("*.") ? text.substr(2) : text);
}

// An item of another form would never match a request.
Result<auth::BrowserSettings> read_browser_settings(const config::Values& values) {
  auth::BrowserSettings out;
  out.allowed_origins = comma_separated(lower_ascii(values.text("QUEEN_ALLOWED_ORIGINS")));
  out.allowed_hosts = comma_separated(lower_ascii(values.text("QUEEN_ALLOWED_HOSTS")));
  if (const auto bad = std::ranges::find_if_not(out.allowed_origins, is_origin);
      bad != out.allowed_origins.end()) {
    return invalid_security_setting("QUEEN_ALLOWED_ORIGINS",
                                    *bad + " is not scheme://host[:port], without a path or a wildcard");
  }
  if (const auto bad = std::ranges::find_if_not(out.allowed_hosts, is_host_pattern);
      bad != out.allowed_hosts.end()) {
    return invalid_security_setting("QUEEN_ALLOWED_HOSTS",
                                    *bad + " is not a host name or *.domain, without a scheme or a port");
  }
  return out;
}

}  // namespace

Result<SecuritySettings> read_security_settings(const config::Values& values, const std::string& host_name,
                                                const std::string& ca_file) {
  SecuritySettings out;
  if (values.flag("JWT_ENABLED")) {
    auto jwt = read_jwt(values, out.warnings);
    if (!jwt) return std::move(jwt).error();
    if (jwt->jwks) jwt->jwks->ca_file = ca_file;
    out.jwt = *std::move(jwt);
  } else {
    for (const char* name : {kJwtSecret, kJwtPublicKey, kJwksUrl})
      if (values.is_set(name))
        out.warnings.push_back({name, "", "JWT_ENABLED is off, so no token is required"});
  }
  auto tls = read_listener_tls(values);
  if (!tls) return std::move(tls).error();
  out.tls = *std::move(tls);
  auto browser = read_browser_settings(values);
  if (!browser) return std::move(browser).error();
  out.browser = *std::move(browser);
  out.browser.restrict_browser_hosts = !out.jwt;
  out.browser.own_host = lower_ascii(host_name);
  return out;
}

}  // namespace queen::app
