#include "proxy/users/settings.h"

#include <fmt/format.h>

#include <array>
#include <boost/url/parse.hpp>
#include <boost/url/url.hpp>
#include <ranges>

#include "base/text.h"
#include "proxy/directory/names.h"

namespace queen::proxy {
namespace {

using config::Kind;
using config::Row;

constexpr const char* kLoginSection = "Login to the proxy";
constexpr std::size_t kSessionSecretBytesMin = 32;  // RFC 7518, section 3.2

constexpr std::array kUserSettingRows = {
    Row{"QUEEN_PROXY_JWT_SECRET", Kind::text, "", 0, 0, "", kLoginSection,
        "Secret of at least 32 bytes that signs sessions with HS256; the same on every node. Login is "
        "disabled unless this or QUEEN_PROXY_JWT_ED25519_PEM is set.",
        "", true},
    Row{"QUEEN_PROXY_JWT_ED25519_PEM", Kind::text, "", 0, 0, "", kLoginSection,
        "Ed25519 private key in PEM format that signs sessions; the same on every node.", "", true},
    Row{"QUEEN_PROXY_JWT_ISS", Kind::text, "queen-proxy", 0, 0, "", kLoginSection,
        "Issuer of session tokens."},
    Row{"QUEEN_PROXY_JWT_AUD", Kind::text, "", 0, 0, "", kLoginSection,
        "Audience of session tokens. Defaults to the host of QUEEN_PROXY_PUBLIC_URL, or else to none."},
    Row{"QUEEN_PROXY_JWT_TTL_S", Kind::integer, "86400", 60, 31'536'000, "s", kLoginSection,
        "Lifetime of a session."},
    Row{"QUEEN_PROXY_PUBLIC_URL", Kind::text, "", 0, 0, "", kLoginSection,
        "URL at which browsers reach the proxy. If it is https, the session cookie is Secure."},
    Row{"QUEEN_PROXY_COOKIE_NAME", Kind::text, "queen_session", 0, 0, "", kLoginSection,
        "Name of the session cookie."},
    Row{"QUEEN_PROXY_COOKIE_DOMAIN", Kind::text, "", 0, 0, "", kLoginSection,
        "Domain whose hosts all receive the session cookie. If unset, only the host of the login does."},
    Row{"QUEEN_PROXY_OPERATOR_ENABLED", Kind::boolean, "false", 0, 0, "", kLoginSection,
        "Let the users in QUEEN_PROXY_OPERATORS act as operators on this node."},
    Row{"QUEEN_PROXY_OPERATORS", Kind::text, "", 0, 0, "", kLoginSection,
        "Emails, comma separated, of users who are admins of every cluster and may read the node's status."},
    Row{"QUEEN_LOGIN_FREE_FAILURES_IP", Kind::integer, "10", 1, 1'000'000, "logins", kLoginSection,
        "Failed logins from one address (IPv6: one /64) after which it must wait."},
    Row{"QUEEN_LOGIN_FREE_FAILURES_ACCOUNT", Kind::integer, "5", 1, 1'000'000, "logins", kLoginSection,
        "Failed logins to one account after which it must wait."},
    Row{"QUEEN_LOGIN_BACKOFF_BASE_MS", Kind::integer, "1000", 1, 86'400'000, "ms", kLoginSection,
        "First wait after the free failures. It doubles with each further failure."},
    Row{"QUEEN_LOGIN_LOCKOUT_S", Kind::integer, "900", 1, 86'400, "s", kLoginSection, "Longest wait."},
    Row{"QUEEN_LOGIN_WINDOW_S", Kind::integer, "900", 1, 86'400, "s", kLoginSection,
        "Failures are forgotten this long after the last one and its wait."},
    Row{"QUEEN_LOGIN_MAX_TRACKED", Kind::integer, "100000", 1, 10'000'000, "", kLoginSection,
        "Maximum addresses, and maximum accounts, with recent failures. Beyond it, logins from others are "
        "rejected."},
};

Status read_signing_key(const config::Values& values, UserSettings& out) {
  out.jwt_secret = trim(values.text("QUEEN_PROXY_JWT_SECRET"));
  out.jwt_ed25519_pem = trim(values.text("QUEEN_PROXY_JWT_ED25519_PEM"));
  if (out.jwt_secret.empty()) return {};
  if (!out.jwt_ed25519_pem.empty())
    return Error{Errc::invalid, "set only one of QUEEN_PROXY_JWT_SECRET and QUEEN_PROXY_JWT_ED25519_PEM"};
  if (out.jwt_secret.size() < kSessionSecretBytesMin)
    return Error{Errc::invalid,
                 fmt::format("QUEEN_PROXY_JWT_SECRET must be at least {} bytes long; create one "
                             "with `openssl rand -hex 32`",
                             kSessionSecretBytesMin)};
  return {};
}

Status read_public_url(const config::Values& values, UserSettings& out) {
  out.issuer = values.text("QUEEN_PROXY_JWT_ISS");
  out.audience = trim(values.text("QUEEN_PROXY_JWT_AUD"));
  const std::string text = lower_ascii(trim(values.text("QUEEN_PROXY_PUBLIC_URL")));
  if (text.empty()) return {};
  const auto url = boost::urls::parse_uri(text);
  if (!url || (url->scheme() != "http" && url->scheme() != "https") || url->encoded_host().empty() ||
      url->has_userinfo())
    return Error{Errc::invalid, "QUEEN_PROXY_PUBLIC_URL must be a URL such as https://queen.example"};
  boost::urls::url origin(*url);
  if (origin.port_number() == boost::urls::default_port(origin.scheme_id())) origin.remove_port();
  out.public_origin = std::string(origin.encoded_origin());
  if (out.audience.empty()) out.audience = origin.host();
  return {};
}

Status read_cookie(const config::Values& values, UserSettings& out) {
  out.cookie_name = trim(values.text("QUEEN_PROXY_COOKIE_NAME"));
  out.cookie_domain = trim(values.text("QUEEN_PROXY_COOKIE_DOMAIN"));
  if (percent_encode_name(out.cookie_name + out.cookie_domain) == out.cookie_name + out.cookie_domain)
    return {};
  return Error{Errc::invalid,
               "QUEEN_PROXY_COOKIE_NAME and QUEEN_PROXY_COOKIE_DOMAIN may contain only letters, digits, '.', "
               "'_' and '-'"};
}

Status read_operators(const config::Values& values, UserSettings& out) {
  out.operator_enabled = values.flag("QUEEN_PROXY_OPERATOR_ENABLED");
  for (const auto part : std::views::split(values.text("QUEEN_PROXY_OPERATORS"), ',')) {
    const std::string text = trim({part.begin(), part.end()});
    if (text.empty()) continue;
    const auto email = parse_email(text);
    if (!email) return Error{Errc::invalid, fmt::format("QUEEN_PROXY_OPERATORS: {} is not an email", text)};
    out.operators.insert(*email);
  }
  return {};
}

}  // namespace

std::span<const config::Row> user_setting_rows() {
  return kUserSettingRows;
}

Result<UserSettings> read_user_settings(const config::Values& values) {
  UserSettings out;
  for (const auto read : {read_signing_key, read_public_url, read_cookie, read_operators})
    if (Status status = read(values, out); !status) return std::move(status).error();
  out.session_lifetime_us = values.integer("QUEEN_PROXY_JWT_TTL_S") * kSecondUs;
  out.throttle = {.free_failures_per_address = values.integer("QUEEN_LOGIN_FREE_FAILURES_IP"),
                  .free_failures_per_account = values.integer("QUEEN_LOGIN_FREE_FAILURES_ACCOUNT"),
                  .backoff_us_min = values.integer("QUEEN_LOGIN_BACKOFF_BASE_MS") * kMsUs,
                  .backoff_us_max = values.integer("QUEEN_LOGIN_LOCKOUT_S") * kSecondUs,
                  .window_us = values.integer("QUEEN_LOGIN_WINDOW_S") * kSecondUs,
                  .tracked_max = static_cast<std::size_t>(values.integer("QUEEN_LOGIN_MAX_TRACKED"))};
  return out;
}

}  // namespace queen::proxy
