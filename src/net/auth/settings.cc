#include "auth/settings.h"

#include "base/strings.h"
#include "config/address.h"
#include "config/user_text.h"

namespace queen::auth {
namespace {

using config::kSecondsAsUs, config::Reader, config::Setting;

bool accepts_key(const JwtSettings& jwt, KeyType type) {
  return std::ranges::count(jwt.tokens.algorithms, type, &Algorithm::key_type) > 0;
}

void read_jwt_secret(Reader& in, JwtSettings& jwt) {
  constexpr std::size_t kBytesMin = 32;  // RFC 7518, section 3.2
  const std::string secret(
      in.common().secret("JWT_SECRET", "Secret of the HS algorithms, of at least 32 random bytes."));
  if (secret.empty()) return;
  if (secret.find("-----BEGIN ") != std::string::npos)
    in.fail("JWT_SECRET is invalid: it is a PEM key; put a public key in JWT_PUBLIC_KEY");
  in.check_length("JWT_SECRET", secret, kBytesMin);
  if (const auto fault = config::padding_fault(secret)) in.unsafe(in["JWT_SECRET"], *fault);
  jwt.tokens.keys.push_back(hmac_key(secret));
}

void read_jwt_public_key(Reader& in, JwtSettings& jwt) {
  const std::string_view pem = in.secret(
      "JWT_PUBLIC_KEY",
      "PEM text of an RSA (2,048 to 8,192 bits) or Ed25519 public key. It is tried before the JWKS.");
  if (pem.empty()) return;
  auto key = parse_public_key(trim(pem));
  if (!key) return in.fail("JWT_PUBLIC_KEY is invalid: {}", key.error().what);
  if (!accepts_key(jwt, key->type)) in.fail("JWT_PUBLIC_KEY is invalid: its type does not fit JWT_ALGORITHM");
  jwt.tokens.keys.push_back(*std::move(key));
}

void read_jwks_location(Reader& in, JwtSettings& jwt) {
  JwksLocation jwks;
  const Setting& url = in.text(jwks.url, "JWT_JWKS_URL",
                               "URL of a JWK Set with RSA or Ed25519 keys. A token with an unknown kid "
                               "causes a fetch, at most once in 5 s.");
  in.integer(
      jwt.jwks_refresh_us, "JWT_JWKS_REFRESH_INTERVAL", {1, 2'592'000, kSecondsAsUs},
      "Interval between fetches of the JWK Set. A key that was removed from it is accepted this long.");
  in.integer(jwks.timeout_ms, "JWT_JWKS_TIMEOUT_MS", {1, 60'000, "ms"},
             "Timeout for a fetch of the JWK Set.");
  if (!url.is_set()) return;
  auto host = jwks_host(jwks.url);
  if (!host) return in.fail("JWT_JWKS_URL is invalid: {}", host.error().what);  // it may hold a password
  if (jwks.url.starts_with("http:") && !config::Address{*std::move(host)}.is_loopback())
    in.unsafe(url,
              "is plain HTTP, so anyone on the network path can replace the keys: use https, or a loopback "
              "address");
  jwks.ca_file = in.other("SSL_CERT_FILE");
  jwt.jwks = std::move(jwks);
}

void read_jwt_keys(Reader& in, JwtSettings& jwt) {
  const Setting& algorithm =
      in.text("JWT_ALGORITHM",
              "Accepted signature algorithm: HS256, HS384, HS512, RS256 (which includes the next two), "
              "RS384, RS512, EdDSA, or auto for all that have a key.",
              "HS256");
  jwt.tokens.algorithms = algorithms_named(algorithm.value);
  if (jwt.tokens.algorithms.empty())
    in.reject(algorithm, "is invalid: use HS256, HS384, HS512, RS256, RS384, RS512, EdDSA or auto");
  std::string wanted;
  const auto read_if = [&](bool fits, const char* name, void (*read)(Reader&, JwtSettings&)) {
    if (fits) wanted += fmt::format("{}{}", wanted.empty() ? "" : " or ", name);
    for (const Setting& ignored : in.only_if(fits, [&] { read(in, jwt); }))
      in.warn(ignored, "not used with JWT_ALGORITHM=" + algorithm.value);
  };
  const bool asymmetric = accepts_key(jwt, KeyType::rsa) || accepts_key(jwt, KeyType::ed25519);
  read_if(accepts_key(jwt, KeyType::hmac), "JWT_SECRET", read_jwt_secret);
  read_if(asymmetric, "JWT_PUBLIC_KEY", read_jwt_public_key);
  read_if(asymmetric, "JWT_JWKS_URL", read_jwks_location);
  if (!jwt.tokens.keys.empty() || jwt.jwks) return;
  jwt.tokens.algorithms.clear();
  if (jwt.tokens.claims.group_roles.empty() || algorithm.is_set())
    in.fail("JWT_ENABLED=true with JWT_ALGORITHM={} needs {}", algorithm.value, wanted);
}

std::optional<OidcSettings> read_oidc(Reader& in) {
  OidcSettings oidc;
  OidcClient& client = oidc.client;
  in.text(client.issuer, "QUEEN_OIDC_ISSUER",
          "URL of the OpenID provider at which people sign in, exactly as in its tokens.");
  const auto read_client = [&] {
    if (const auto valid = provider_origin(client.issuer); !valid)
      in.fail("QUEEN_OIDC_ISSUER is invalid: {}", valid.error().what);
    if (client.issuer.find('?') != std::string::npos)  // anyone can read it from /auth/access
      in.fail("QUEEN_OIDC_ISSUER is invalid: it must not have a query");
    in.require(in.text(client.client_id, "QUEEN_OIDC_CLIENT_ID",
                       "Id of a public client at the provider. Use it for nothing else."));
    const Setting& scopes =
        in.text(client.scopes, "QUEEN_OIDC_SCOPES", "Scopes to ask for, separated by spaces.");
    if ((' ' + client.scopes + ' ').find(" openid ") == std::string::npos)
      in.reject(scopes, "must include openid, with spaces between the scopes");
    in.text(oidc.groups_claim, "QUEEN_OIDC_GROUPS_CLAIM",
            "Claim of the ID token that holds a person's groups.");
    oidc.ca_file = in.other("SSL_CERT_FILE");
  };
  for (const Setting& ignored : in.only_if(!client.issuer.empty(), read_client))
    in.warn(ignored, "QUEEN_OIDC_ISSUER is unset");
  return client.issuer.empty() ? std::nullopt : std::optional(std::move(oidc));
}

bool is_broker_role(std::string_view role) {
  const ClaimRules names;
  return role == names.admin || role == names.read_write || role == names.read_only ||
         role == names.write_only;
}

JwtSettings read_jwt(Reader& in, const Setting& group_roles) {
  JwtSettings jwt;
  jwt.tokens.claims.group_roles =
      parse_group_roles(in, group_roles, is_broker_role, "admin, read-write, read-only or write-only");
  read_jwt_keys(in, jwt);
  std::string skip_paths = "/health,/metrics,/";
  in.text(skip_paths, "JWT_SKIP_PATHS",
          "Comma-separated paths that need no token. An item that ends in a slash, other than /, includes "
          "all paths below it. /health never needs a token. /metrics/prometheus names the queues and groups "
          "of all tenants.");
  jwt.skip_paths = config::list_items(skip_paths);
  const Setting& operators = in.text(
      "JWT_OPERATOR_SUBJECTS",
      "Comma-separated subjects that stored rules do not restrict on the HTTP routes of the nodes, so "
      "that they can repair a cluster whose rules cannot be read. A token's role and grants still apply.");
  jwt.operators = config::list_items(operators.value);
  ClaimRules& claims = jwt.tokens.claims;
  in.text(claims.issuer, "JWT_ISSUER", "If set, the iss claim must equal it.");
  in.text(claims.audience, "JWT_AUDIENCE",
          "The aud claim must equal or contain it. If unset, a token must not have that claim.");
  in.integer(claims.clock_skew_s, "JWT_CLOCK_SKEW", {0, 86'400, "s"},
             "Tolerance for the exp, nbf and iat claims.");
  in.text(claims.role_claim, "JWT_ROLES_CLAIM", "Claim that holds one role.");
  in.text(claims.roles_claim, "JWT_ROLES_ARRAY_CLAIM", "Claim that holds a list of roles.");
  if (claims.role_claim.empty() && claims.roles_claim.empty())
    in.fail("JWT_ROLES_CLAIM and JWT_ROLES_ARRAY_CLAIM are empty: no token has a role");
  in.text(claims.admin, "JWT_ROLE_ADMIN", "Name of the role that may call every route.");
  in.text(claims.read_write, "JWT_ROLE_READ_WRITE",
          "Name of the role that may call every route except the admin routes.");
  in.text(claims.read_only, "JWT_ROLE_READ_ONLY",
          "Name of the role that may only read. A pop is not a read.");
  in.text(claims.write_only, "JWT_ROLE_WRITE_ONLY",
          "Name of the role that may only push messages and schedule timers.");
  in.text(claims.tenant_claim, "JWT_TENANT_CLAIM",
          "If set, every token needs this claim. A UUID confines the token to that tenant and excludes it "
          "from node-wide routes; * does not confine it.");
  return jwt;
}

bool consists_of_name_characters(std::string_view text, std::string_view punctuation = "._-") {
  return !text.empty() && is_alphanumeric_or(text, punctuation);
}

bool is_origin(std::string_view text) {
  if (text.ends_with('/')) text.remove_suffix(1);
  const std::size_t end = text.find("://");
  return end != std::string_view::npos && consists_of_name_characters(text.substr(0, end)) &&
         consists_of_name_characters(text.substr(end + 3), "._-:[]");
}

bool is_host_pattern(std::string_view text) {
  return consists_of_name_characters(text.starts_with("*.") ? text.substr(2) : text);
}

// An item of another form would never match a request.
void read_browser_settings(Reader& in, BrowserSettings& out) {
  const Setting& origins = in.text("QUEEN_ALLOWED_ORIGINS",
                                   "Comma-separated origins, such as https://app.example, whose web pages "
                                   "may call the API. Other cross-site requests get 403.");
  out.allowed_origins = config::list_items(lower_ascii(origins.value));
  for (const std::string& item : out.allowed_origins)
    if (!is_origin(item))
      in.reject(origins, "has the item '{}': use scheme://host[:port], without a path or a wildcard", item);
  const Setting& hosts = in.text("QUEEN_ALLOWED_HOSTS",
                                 "Comma-separated host names, each exact or like *.example.com. If set, a "
                                 "request must name one of them, an IP address or localhost.");
  out.allowed_hosts = config::list_items(lower_ascii(hosts.value));
  for (const std::string& item : out.allowed_hosts)
    if (!is_host_pattern(item))
      in.reject(hosts, "has the item '{}': use a host name or *.domain, without a scheme or a port", item);
}

}  // namespace

std::vector<GroupRole> parse_group_roles(Reader& in, const Setting& setting,
                                         bool (*is_role)(std::string_view), std::string_view roles) {
  std::vector<GroupRole> out;
  for (const std::string& item : config::list_items(setting.value)) {
    const std::size_t equals = item.rfind('=');
    out.push_back({trim(item.substr(0, equals)), trim(item.substr(equals + 1))});
    if (equals == 0 || equals == std::string::npos || !is_role(out.back().role))
      in.reject(setting, "has the item '{}': use GROUP=ROLE, where ROLE is {}", item, roles);
  }
  return out;
}

Settings read_settings(Reader& in, std::string_view host_name, const std::string& bind_address) {
  Settings out;
  in.section("Single sign-on");
  out.oidc = read_oidc(in);
  const Setting& group_roles =
      in.text("QUEEN_OIDC_ROLES",
              "Roles of people on the broker's port, by group, such as platform=admin,support=read-only.");

  in.section("Authentication");
  bool enabled = false;
  in.common().boolean(
      enabled, "JWT_ENABLED",
      "Require a JSON Web Token on the broker's port. Needs JWT_SECRET, JWT_PUBLIC_KEY, JWT_JWKS_URL "
      "or QUEEN_OIDC_ROLES. With any other JWT_ setting, it must be set to true or false.");
  if (group_roles.is_set() && !enabled)
    in.fail("QUEEN_OIDC_ROLES needs JWT_ENABLED=true, or nobody has to sign in");
  for (const Setting& ignored : in.only_if(enabled, [&] { out.jwt = read_jwt(in, group_roles); }))
    in.warn(ignored, "JWT_ENABLED is off, so no token is required");
  if (!enabled) out.jwt.reset();

  in.section("Security");
  read_browser_settings(in, out.browser);
  if (enabled)
    out.browser.host_check = HostCheck::nobody;
  else if (config::Address{bind_address}.is_loopback())
    out.browser.host_check = HostCheck::everyone;
  out.browser.own_host = lower_ascii(host_name);
  return out;
}

}  // namespace queen::auth
