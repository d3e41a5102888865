#include "auth/token_verifier.h"

#include <jwt-cpp/traits/boost-json/traits.h>

#include <algorithm>
#include <optional>

#include "auth/json_fields.h"

namespace queen::auth {
namespace {

// A token that has been parsed and is not yet trusted.
struct DecodedToken {
  boost::json::object header, claims;
  std::string signed_text, signature;
};

std::optional<DecodedToken> decode_token(std::string_view text) {
  try {
    const jwt::decoded_jwt<jwt::traits::boost_json> token{std::string(text)};
    return DecodedToken{token.get_header_json(), token.get_payload_json(),
                        token.get_header_base64() + '.' + token.get_payload_base64(), token.get_signature()};
  } catch (const std::exception&) {
    return std::nullopt;
  }
}

// `published` is null without a JWKS. Keys that a header carries or points to (jwk, jku, x5u) are ignored.
Status check_signature(const DecodedToken& token, const TokenSettings& settings, const KeySet* published) {
  const Error unsupported{Errc::invalid, "Unsupported token algorithm"};
  const Error bad_signature{Errc::invalid, "Invalid token signature"};
  const auto algorithm =
      std::ranges::find(settings.algorithms, string_field(token.header, "alg"), &Algorithm::name);
  if (algorithm == settings.algorithms.end()) return unsupported;
  const auto fits = [&](const Key& key) { return key.fits(*algorithm); };
  const auto signed_with = [&](const Key& key) {
    return fits(key) && key.verify(*algorithm, token.signed_text, token.signature);
  };
  if (std::ranges::any_of(settings.keys, signed_with)) return {};
  if (published == nullptr || algorithm->key_type == KeyType::hmac)
    return std::ranges::any_of(settings.keys, fits) ? bad_signature : unsupported;

  const std::string_view key_id = string_field(token.header, "kid");
  const auto named = [&](const Key& key) { return key_id.empty() || key.id == key_id; };
  if (std::ranges::none_of(published->keys, named)) return Error{Errc::not_found, "Unknown key ID"};
  if (std::ranges::none_of(published->keys, [&](const Key& key) { return named(key) && signed_with(key); }))
    return bad_signature;
  return {};
}

}  // namespace

std::shared_ptr<const Identity> TokenCache::find(const Digest& token, std::uint64_t keys_version) {
  const MutexLock lock(mutex_);
  if (auto used_again = old_.extract(token)) add_to_young(token, std::move(used_again.mapped()));
  const auto found = young_.find(token);
  if (found == young_.end() || found->second.keys_version != keys_version) return nullptr;
  return found->second.identity;
}

void TokenCache::add(const Digest& token, std::uint64_t keys_version,
                     std::shared_ptr<const Identity> identity) {
  const MutexLock lock(mutex_);
  old_.erase(token);
  add_to_young(token, {keys_version, std::move(identity)});
}

void TokenCache::add_to_young(const Digest& token, Entry entry) {
  if (young_.size() >= generation_size_) old_ = std::exchange(young_, {});
  young_[token] = std::move(entry);
}

Result<std::shared_ptr<const Identity>> TokenVerifier::verify(std::string_view token) {
  if (token.size() > kTokenBytesMax)
    return Error{Errc::invalid, fmt::format("Token is longer than {} bytes", kTokenBytesMax)};
  const std::shared_ptr<const KeySet> published = jwks_ != nullptr ? jwks_->current() : nullptr;
  const std::uint64_t keys_version = published ? published->version : 0;
  const Digest digest = digest_of(token);
  if (auto known = cache_.find(digest, keys_version)) {
    if (auto current = check_lifetime(known->lifetime, settings_.claims, clock_.wall_us()); !current)
      return std::move(current).error();
    return known;
  }
  const auto decoded = decode_token(token);
  // `crit` lists extensions that the recipient must implement (RFC 7515, section 4.1.11), and none is.
  if (!decoded || decoded->header.contains("crit")) return Error{Errc::invalid, "Bad token header"};
  if (auto genuine = check_signature(*decoded, settings_, published.get()); !genuine)
    return std::move(genuine).error();
  auto read = read_claims(decoded->claims, settings_.claims, clock_.wall_us());
  if (!read) return std::move(read).error();
  auto identity = std::make_shared<const Identity>(*std::move(read));
  cache_.add(digest, keys_version, identity);
  return identity;
}

}  // namespace queen::auth
