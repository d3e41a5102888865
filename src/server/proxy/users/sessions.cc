#include "proxy/users/sessions.h"

#include <fmt/format.h>
#include <jwt-cpp/traits/boost-json/traits.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <sodium.h>

#include <algorithm>
#include <array>
#include <ranges>

#include "auth/bearer.h"
#include "base/core_scrub.h"
#include "base/time_units.h"

namespace queen::proxy {
namespace {

using SessionJson = jwt::traits::boost_json;

constexpr std::size_t kSessionTokenBytesMax = 4096;  // the size of a cookie (RFC 6265, section 6.1)
constexpr std::int64_t kShortTokenLifetimeUs = 15 * kMinuteUs;
constexpr std::size_t kClockSkewSecondsMax = 60;  // between the node that signs and the one that verifies

struct SessionClock {
  Clock& clock;
  jwt::date now() const { return jwt::date(std::chrono::microseconds(clock.wall_us())); }
};

// The comparison in jwt-cpp branches on each byte of the signature.
struct ConstantTimeHs256 : jwt::algorithm::hs256 {
  using hs256::hs256;
  void verify(const std::string& data, const std::string& signature, std::error_code& error) const {
    if (!auth::secrets_equal(sign(data, error), signature))
      error = jwt::error::signature_verification_error::invalid_signature;
  }
};

std::string unpadded_base64url(std::span<const unsigned char> bytes) {
  using Alphabet = jwt::alphabet::base64url;
  return jwt::base::trim<Alphabet>(jwt::base::encode<Alphabet>({bytes.begin(), bytes.end()}));
}

// A token carries this value, so a change of the password or of the generation invalidates it without a
// comparison of two nodes' clocks. The salt in the hash keeps it from revealing anything about the password.
std::string credentials_stamp(const User& user) {
  const auth::Digest digest =
      auth::digest_of(fmt::format("{} {}", user.session_generation, user.password_hash));
  return unpadded_base64url(std::span(digest).first(16));
}

// Registers the other forms of the key as secrets. The setting itself is registered only as a whole, but
// OpenSSL also keeps the decoded key, and copies single lines of the PEM text.
void register_private_key(const EVP_PKEY* key, std::string_view pem) {
  std::array<char, 32> seed{};
  std::size_t size = seed.size();
  if (EVP_PKEY_get_raw_private_key(key, reinterpret_cast<unsigned char*>(seed.data()), &size) == 1)
    register_secret({seed.data(), size});
  sodium_memzero(seed.data(), seed.size());
  for (const auto line : std::views::split(pem, '\n'))
    if (const std::string_view text(line.begin(), line.end()); !text.starts_with('-')) register_secret(text);
}

// Returns the public key of a private Ed25519 key as a JWK (RFC 8037).
Result<boost::json::object> ed25519_jwk(const std::string& pem) {
  std::error_code error;
  const auto key = jwt::helper::load_private_key_from_string(pem, "", error);
  std::array<unsigned char, 32> bytes{};
  std::size_t size = bytes.size();
  if (error || !EVP_PKEY_is_a(key.get(), "ED25519") ||
      EVP_PKEY_get_raw_public_key(key.get(), bytes.data(), &size) != 1)
    return Error{Errc::invalid,
                 "QUEEN_PROXY_JWT_ED25519_PEM is not an unencrypted Ed25519 private key; create one with "
                 "`openssl genpkey -algorithm ed25519`"};
  register_private_key(key.get(), pem);
  boost::json::object jwk{{"crv", "Ed25519"}, {"kty", "OKP"}, {"x", unpadded_base64url(bytes)}};
  const std::string thumbprint =
      unpadded_base64url(auth::digest_of(boost::json::serialize(jwk)));  // RFC 7638
  jwk.insert({{"kid", thumbprint}, {"alg", "EdDSA"}, {"use", "sig"}});
  return jwk;
}

class JwtSessions final : public Sessions {
 public:
  // `jwk` must be that of the Ed25519 key in `settings`, if there is one.
  JwtSessions(UserSettings settings, std::optional<boost::json::object> jwk, const Directory& directory,
              Clock& clock, auth::TokenVerifier* id_tokens)
      : settings_(std::move(settings)),
        jwk_(std::move(jwk)),
        directory_(directory),
        clock_(clock),
        id_tokens_(id_tokens) {
    verifier_.with_issuer(settings_.issuer).issued_at_leeway(kClockSkewSecondsMax);
    if (!settings_.audience.empty()) verifier_.with_audience(settings_.audience);
    if (jwk_) {
      verifier_.allow_algorithm(ed25519_.emplace("", settings_.jwt_ed25519_pem));
    } else if (!settings_.jwt_secret.empty()) {
      verifier_.allow_algorithm(ConstantTimeHs256(settings_.jwt_secret));
    }
  }

  std::optional<Session> of_request(const http::Request& head) const override {
    // Never from a cookie, which a neighbouring host could have set.
    if (const auto bearer = auth::bearer_credential(head.headers); id_tokens_ != nullptr && !bearer.empty())
      if (auto person = id_tokens_->verify(bearer)) return session_of(*std::move(person));
    const std::string_view token = session_credential(head, settings_);
    if (token.empty() || token.size() > kSessionTokenBytesMax) return std::nullopt;
    try {
      return verify(jwt::decode<SessionJson>(std::string(token)));
    } catch (const std::exception&) {  // the token is malformed, or a claim is missing or has another type
      return std::nullopt;
    }
  }

  bool can_sign() const override { return jwk_ || !settings_.jwt_secret.empty(); }

  SessionToken start(const User& user) const override {
    std::array<unsigned char, 16> id{};
    randombytes_buf(id.data(), id.size());
    const Session session{.id = unpadded_base64url(id),
                          .user = std::make_shared<User>(user),
                          .expires_at_us = clock_.wall_us() + settings_.session_lifetime_us};
    return sign(session, settings_.session_lifetime_us);
  }

  SessionToken short_token(const Session& session) const override {
    Session derived = session;
    derived.from_short_token = true;
    return sign(derived, std::min(kShortTokenLifetimeUs, session.expires_at_us - clock_.wall_us()));
  }

  std::string jwks() const override {
    boost::json::array keys;
    if (jwk_) keys.push_back(*jwk_);
    return boost::json::serialize(boost::json::object{{"keys", keys}});
  }

 private:
  Session session_of(std::shared_ptr<const auth::Identity> person) const {
    const auto user = std::make_shared<User>();
    Session session{.id = {}, .user = user, .person = std::move(person)};
    session.accepted_until_us = session.person->accepted_until_us;
    user->id = session.person->subject;
    for (const std::string& role : session.person->group_roles) {
      // A token with grants is never an operator, because grants could not limit what an operator reads of
      // the node.
      if (role == kOperatorRole)
        session.is_operator = settings_.operator_enabled && !session.person->rights.restricted();
      const auto in_workspace = parse_workspace_role(role);
      const Ref<Account> account = in_workspace ? directory_.account_by_slug(in_workspace->first) : nullptr;
      if (!account ||
          std::ranges::count(session.memberships, account->workspace->id, &Member::cluster_id) > 0)
        continue;
      if (session.memberships.empty()) user->tenant_id = account->tenant->id;  // whose console rate applies
      session.memberships.push_back(
          std::make_shared<Member>(Member{account->workspace->id, user->id, in_workspace->second}));
    }
    if (session.memberships.empty())
      user->tenant_id = user->id;  // strangers must not use up an operator's rate
    return session;
  }

  SessionToken sign(const Session& session, std::int64_t lifetime_us) const {
    const jwt::date now = SessionClock{clock_}.now();
    auto token = jwt::create<SessionJson>();
    token.set_type("JWT").set_issuer(settings_.issuer).set_subject(session.user->id).set_issued_at(now);
    token.set_expires_at(now + std::chrono::microseconds(lifetime_us));
    if (!settings_.audience.empty()) token.set_audience(settings_.audience);
    token.set_payload_claim("sid", boost::json::value(session.id));
    token.set_payload_claim("session_exp", boost::json::value(session.expires_at_us / kSecondUs));
    token.set_payload_claim("short", boost::json::value(session.from_short_token));
    token.set_payload_claim("stamp", boost::json::value(credentials_stamp(*session.user)));
    if (jwk_) token.set_key_id(std::string(jwk_->at("kid").as_string()));
    return {ed25519_ ? token.sign(*ed25519_) : token.sign(jwt::algorithm::hs256(settings_.jwt_secret)),
            lifetime_us / kSecondUs};
  }

  std::optional<Session> verify(const jwt::decoded_jwt<SessionJson>& token) const {
    std::error_code error;
    verifier_.verify(token, error);
    ERR_clear_error();  // the thread's next TLS call would take a leftover error for its own
    if (error || !token.has_expires_at()) return std::nullopt;
    const std::int64_t expires_at_s = token.get_payload_claim("session_exp").as_integer();
    if (expires_at_s <= clock_.wall_us() / kSecondUs || expires_at_s > INT64_MAX / kSecondUs)
      return std::nullopt;
    Session session{.id = token.get_payload_claim("sid").as_string(),
                    .user = directory_.user(token.get_subject()),
                    .expires_at_us = expires_at_s * kSecondUs,
                    .from_short_token = token.get_payload_claim("short").as_boolean()};
    if (!session.user || session.user->logged_out.contains(session.id)) return std::nullopt;
    if (!auth::secrets_equal(token.get_payload_claim("stamp").as_string(), credentials_stamp(*session.user)))
      return std::nullopt;
    const auto token_end =
        std::chrono::duration_cast<std::chrono::microseconds>(token.get_expires_at().time_since_epoch());
    session.accepted_until_us = std::min<std::int64_t>(session.expires_at_us, token_end.count());
    session.is_operator = is_operator(settings_, *session.user);
    return session;
  }

  const UserSettings settings_;
  const std::optional<boost::json::object> jwk_;
  const Directory& directory_;
  Clock& clock_;
  auth::TokenVerifier* const id_tokens_;
  std::optional<jwt::algorithm::ed25519> ed25519_;
  jwt::verifier<SessionClock, SessionJson> verifier_{SessionClock{clock_}};
};

// Browsers send the Sec-Fetch headers only over HTTPS and to localhost.
bool is_navigation(const http::Headers& headers) {
  if (const auto mode = headers.find("sec-fetch-mode")) return *mode == "navigate";
  return headers.get("accept").starts_with("text/html");
}

}  // namespace

Result<std::unique_ptr<Sessions>> make_sessions(const UserSettings& settings, const Directory& directory,
                                                Clock& clock, auth::TokenVerifier* id_tokens) {
  if (sodium_init() < 0) return Error{Errc::unavailable, "libsodium failed to initialise"};
  std::optional<boost::json::object> jwk;
  if (!settings.jwt_ed25519_pem.empty()) {
    auto parsed = ed25519_jwk(settings.jwt_ed25519_pem);
    if (!parsed) return std::move(parsed).error();
    jwk = std::move(*parsed);
  }
  return std::make_unique<JwtSessions>(settings, std::move(jwk), directory, clock, id_tokens);
}

bool is_operator(const UserSettings& settings, const User& user) {
  return settings.operator_enabled && !user.managed_by_admin && settings.operators.contains(user.email);
}

void record_logout(User& user, const Session& session, std::int64_t now_us) {
  const std::int64_t expired_everywhere_us = now_us - std::int64_t{kClockSkewSecondsMax} * kSecondUs;
  std::erase_if(user.logged_out, [&](const auto& entry) { return entry.second < expired_everywhere_us; });
  user.logged_out[session.id] = session.expires_at_us;
  if (user.logged_out.size() <= kLogoutsPerUserMax) return;
  user.logged_out.clear();
  ++user.session_generation;
}

std::vector<Ref<Member>> memberships_of(const Directory& directory, const Session& session) {
  return session.person ? session.memberships : directory.memberships_of(session.user->id);
}

std::optional<Role> role_in(const Directory& directory, const Session& session,
                            std::string_view workspace_id) {
  if (session.is_operator) return Role::admin;
  if (!session.person) return directory.role(workspace_id, session.user->id);
  const auto found = std::ranges::find(session.memberships, workspace_id, &Member::cluster_id);
  return found == session.memberships.end() ? std::nullopt : std::optional((*found)->role);
}

std::string_view find_cookie(std::string_view header, std::string_view name) {
  while (!header.empty()) {
    std::string_view pair = header.substr(0, header.find(';'));
    header.remove_prefix(std::min(pair.size() + 1, header.size()));
    pair.remove_prefix(std::min(pair.find_first_not_of(' '), pair.size()));
    if (pair.starts_with(name) && pair.substr(name.size()).starts_with('='))
      return pair.substr(name.size() + 1);
  }
  return {};
}

bool is_cross_origin(const http::Request& head, const UserSettings& settings) {
  if (const auto site = head.headers.find("sec-fetch-site")) return *site != "same-origin" && *site != "none";
  const std::string_view origin = head.headers.get("origin");
  if (origin.empty() || origin == settings.public_origin) return false;
  return origin != fmt::format("{}://{}", head.over_tls ? "https" : "http", head.headers.get("host"));
}

std::string_view session_credential(const http::Request& head, const UserSettings& settings) {
  if (const std::string_view bearer = auth::bearer_credential(head.headers); !bearer.empty()) return bearer;
  if (is_cross_origin(head, settings)) return {};
  if (is_navigation(head.headers) && !head.route.starts_with("/auth/")) return {};
  return find_cookie(head.headers.get("cookie"), settings.cookie_name);
}

std::string session_cookie(const http::Request& request, const UserSettings& settings, std::string_view token,
                           std::int64_t lifetime_s) {
  std::string cookie = fmt::format("{}={}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax", settings.cookie_name,
                                   token, lifetime_s);
  if (!settings.cookie_domain.empty()) cookie += "; Domain=" + settings.cookie_domain;
  if (request.over_tls || settings.public_origin.starts_with("https:")) cookie += "; Secure";
  return cookie;
}

}  // namespace queen::proxy
