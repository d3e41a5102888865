#include "proxy/gateway/client_tokens.h"

#include <jwt-cpp/traits/boost-json/traits.h>

#include "base/time_units.h"
#include "wire/json.h"

namespace queen::proxy {
namespace {

// Returns the id of the key that claims to have signed it, or an empty string.
std::string issuer_of_client_token(std::string_view text) {
  try {
    return jwt::decode<jwt::traits::boost_json>(std::string(text)).get_issuer();
  } catch (const std::exception&) {
    return {};
  }
}

// The `tenant` of the result is the id of the key.
std::shared_ptr<const auth::Identity> verify_client_token(std::string_view text, const Directory& directory,
                                                          Clock& clock) {
  const Ref<ApiKey> key = directory.key(issuer_of_client_token(text));
  if (!key || !key->policy) return nullptr;
  auth::TokenSettings settings;
  settings.algorithms = auth::algorithms_named("HS256");
  settings.keys = {auth::hmac_key(key->policy->token_secret)};
  settings.claims.tenant_claim = "iss";
  return auth::TokenVerifier(std::move(settings), nullptr, clock).verify(text).value_or(nullptr);
}

}  // namespace

std::string sign_client_token(const ClientToken& token, const KeyPolicy& policy) {
  auto claims = jwt::create<jwt::traits::boost_json>();
  claims.set_type("JWT").set_issuer(token.key_id).set_subject(token.subject);
  claims.set_payload_claim("exp", boost::json::value(token.expires_at_us / kSecondUs));
  if (token.allow) claims.set_payload_claim("grants", boost::json::parse(wire::to_json(token.allow->list())));
  return std::string(auth::kClientTokenPrefix) + claims.sign(jwt::algorithm::hs256(policy.token_secret));
}

std::optional<ClientToken> ClientTokenReader::read(std::string_view text, const Directory& directory,
                                                   Clock& clock) const {
  constexpr std::uint64_t kSecretVersion = 0;  // a key keeps its secret
  if (text.size() > kClientTokenBytesMax) return std::nullopt;
  const auth::Digest digest = auth::TokenCache::key_of(text);
  auto claims = cache_.find(digest, kSecretVersion);
  if (!claims) {
    claims = verify_client_token(text.substr(auth::kClientTokenPrefix.size()), directory, clock);
    if (!claims) return std::nullopt;
    cache_.add(digest, kSecretVersion, claims);
  }
  const auto expires_s = static_cast<std::int64_t>(std::min(claims->lifetime.expires.value_or(0), 1e12));
  return ClientToken{claims->tenant, claims->subject, expires_s * kSecondUs,
                     auth::Rights(claims->rights).from(auth::GrantSource::credential)};
}

}  // namespace queen::proxy
