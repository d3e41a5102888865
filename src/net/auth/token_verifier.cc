#include "auth/token_verifier.h"

#include <crc32c/crc32c.h>
#include <jwt-cpp/traits/boost-json/traits.h>

#include <algorithm>
#include <bit>
#include <boost/json/serialize.hpp>
#include <optional>

#include "auth/json_fields.h"
#include "base/strings.h"
#include "base/time_units.h"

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
  if (std::ranges::any_of(published->keys, [&](const Key& key) { return named(key) && signed_with(key); }))
    return {};
  // A token that names no key may be signed with one that has been published since the last fetch.
  return key_id.empty() ? Error{Errc::not_found, bad_signature.what} : bad_signature;
}

Result<Identity> verify_id_token(const DecodedToken& token, const ClaimRules& rules, OidcProvider& provider,
                                 std::int64_t wall_us) {
  if (auto ours = check_id_token_parties(token.claims, provider.settings()); !ours)
    return std::move(ours).error();
  if (auto genuine =
          check_signature(token, {algorithms_named("auto"), {}, {}}, provider.keys().current().get());
      !genuine)
    return std::move(genuine).error();
  auto person = read_person(token.claims, rules, provider.settings(), wall_us);
  if (person) provider.record_sign_in(person->actor(), person->group_roles);
  return person;
}

Result<Identity> verify_service_token(const DecodedToken& token, const TokenSettings& settings,
                                      const KeySet* published, std::int64_t wall_us) {
  if (auto genuine = check_signature(token, settings, published); !genuine) return std::move(genuine).error();
  return read_claims(token.claims, settings.claims, wall_us);
}

bool is_for_provider(const DecodedToken& token, const TokenSettings& settings, const OidcProvider* provider) {
  return provider != nullptr &&
         (settings.algorithms.empty() || check_id_token_parties(token.claims, provider->settings()));
}

}  // namespace

// SHA-256 of a token with many grants would cost more than the rest of its request. The signature is the
// secret part, and whoever has it has the token, so a checksum is enough for the claims: a collision only
// finds the identity that was signed.
Digest TokenCache::key_of(std::string_view token, const http::LongCredential* source) {
  Digest key = digest_of(token.substr(token.rfind('.') + 1));
  const auto checksum = std::bit_cast<std::array<unsigned char, 4>>(
      source != nullptr ? source->crc32c : crc32c::Crc32c(token.data(), token.size()));
  std::ranges::copy(checksum, key.end() - checksum.size());
  return key;
}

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
  constexpr std::size_t kGrantsPerToken = 4;  // about 2 KiB
  if (young_.size() + young_grants_ / kGrantsPerToken >= generation_size_) {
    old_ = std::exchange(young_, {});
    young_grants_ = 0;
  }
  for (const SharedGrants& grants : entry.identity->rights.lists)
    if (grants) young_grants_ += grants->list().size();
  young_[token] = std::move(entry);
}

Result<std::shared_ptr<const Identity>> TokenVerifier::verify(std::string_view token,
                                                              const http::LongCredential* source) {
  if (token.size() > kTokenBytesMax)
    return Error{Errc::invalid, fmt::format("Token is longer than {} bytes", kTokenBytesMax)};
  const std::shared_ptr<const KeySet> published = jwks_ != nullptr ? jwks_->current() : nullptr;
  // Versions only increase, so their sum changes with either set.
  const std::uint64_t keys_version = (published ? published->version : 0) +
                                     (provider_ != nullptr ? provider_->keys().current()->version : 0);
  const Digest digest = TokenCache::key_of(token, source);
  if (auto known = cache_.find(digest, keys_version)) {
    if (auto current = check_lifetime(known->lifetime, settings_.claims, clock_.wall_us()); !current)
      return std::move(current).error();
    return known;
  }
  const auto decoded = decode_token(token);
  // `crit` lists extensions that the recipient must implement (RFC 7515, section 4.1.11), and none is.
  if (!decoded || decoded->header.contains("crit")) return Error{Errc::invalid, "Bad token header"};
  auto read = is_for_provider(*decoded, settings_, provider_)
                  ? verify_id_token(*decoded, settings_.claims, *provider_, clock_.wall_us())
                  : verify_service_token(*decoded, settings_, published.get(), clock_.wall_us());
  if (!read && read.error().what == kAudienceNotSet)
    warn_of_audience(boost::json::serialize(decoded->claims.at("aud")));
  if (!read) return std::move(read).error();
  auto identity = std::make_shared<const Identity>(*std::move(read));
  cache_.add(digest, keys_version, identity);
  return identity;
}

// After an upgrade this may refuse every request, so it is logged once a minute.
void TokenVerifier::warn_of_audience(std::string_view audience) {
  const std::int64_t now_us = clock_.mono_us();
  std::int64_t due_us = next_warning_us_;
  if (!log_ || now_us < due_us || !next_warning_us_.compare_exchange_strong(due_us, now_us + kMinuteUs))
    return;
  log_->warn("token_audience_refused",
             {{"aud", truncate_utf8(audience, 256)},
              {"remedy", "if such tokens are meant for this node, set JWT_AUDIENCE to their aud"}});
}

Jwks& TokenVerifier::keys_for(std::string_view token) const {
  const auto decoded = decode_token(token);
  return decoded && is_for_provider(*decoded, settings_, provider_) ? provider_->keys() : *jwks_;
}

}  // namespace queen::auth
