// Verifies JSON Web Tokens (RFC 7519, RFC 8725).
#pragma once

#include <map>
#include <memory>
#include <string_view>
#include <vector>

#include "auth/bearer.h"
#include "auth/claims.h"
#include "auth/jwks.h"
#include "auth/keys.h"
#include "auth/oidc.h"
#include "base/clock.h"
#include "base/mutex.h"

namespace queen::auth {

struct TokenSettings {
  std::vector<Algorithm> algorithms;  // empty: only ID tokens are accepted
  std::vector<Key> keys;              // tried before those of the JWKS, whatever the token's `kid`
  ClaimRules claims;
};

// Remembers verified tokens, so that a signature is checked once and not on every request.
// Holds at most two generations of `generation_size` tokens, or fewer if they have grants. When the young one
// is full it replaces the old one, and a hit moves a token to the young one. So a token in use stays,
// whatever else is added. Thread-safe.
class TokenCache {
 public:
  explicit TokenCache(std::size_t generation_size) : generation_size_(generation_size) {}

  // `source` is the header value that has the token, or null.
  static Digest key_of(std::string_view token, const http::LongCredential* source = nullptr);
  // Returns null unless the token was added with the same version of the key set.
  std::shared_ptr<const Identity> find(const Digest& token, std::uint64_t keys_version);
  void add(const Digest& token, std::uint64_t keys_version, std::shared_ptr<const Identity> identity);

 private:
  struct Entry {
    std::uint64_t keys_version = 0;
    std::shared_ptr<const Identity> identity;  // shared with the requests in flight
  };
  void add_to_young(const Digest& token, Entry entry) REQUIRES(mutex_);

  const std::size_t generation_size_;
  Mutex mutex_;
  std::map<Digest, Entry> young_ GUARDED_BY(mutex_), old_ GUARDED_BY(mutex_);
  std::size_t young_grants_ GUARDED_BY(mutex_) = 0;
};

// Thread-safe.
class TokenVerifier {
 public:
  static constexpr std::size_t kTokenBytesMax = 16 << 10;
  static constexpr std::size_t kCacheGenerationSize = 8192;

  // `jwks` and `provider` may be null. They and `clock` must outlive the last call. The provider's keys
  // verify only its ID tokens, and no other key verifies those.
  TokenVerifier(TokenSettings settings, Jwks* jwks, Clock& clock, OidcProvider* provider = nullptr,
                std::optional<Logger> log = std::nullopt)
      : settings_(std::move(settings)),
        jwks_(jwks),
        provider_(provider),
        clock_(clock),
        log_(std::move(log)) {}

  // Never blocks. Errors, each with the text for the client: not_found (the JWKS has no key for the token,
  // so a refresh may help); invalid. `source` is as for TokenCache::key_of().
  Result<std::shared_ptr<const Identity>> verify(std::string_view token,
                                                 const http::LongCredential* source = nullptr);
  // Returns the set to refresh for a token for which verify() has returned not_found.
  Jwks& keys_for(std::string_view token) const;

 private:
  void warn_of_audience(std::string_view audience);

  const TokenSettings settings_;
  Jwks* const jwks_;
  OidcProvider* const provider_;
  Clock& clock_;
  std::optional<Logger> log_;
  std::atomic<std::int64_t> next_warning_us_ = INT64_MIN;
  TokenCache cache_{kCacheGenerationSize};  // holds only valid tokens, so invalid ones evict nothing
};

}  // namespace queen::auth
