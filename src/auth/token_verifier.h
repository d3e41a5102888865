// Verifies JSON Web Tokens (RFC 7519, RFC 8725).
#pragma once

#include <memory>
#include <string_view>
#include <vector>

#include "auth/claims.h"
#include "auth/jwks.h"
#include "auth/keys.h"
#include "auth/token_cache.h"
#include "base/clock.h"

namespace queen::auth {

struct TokenSettings {
  std::vector<Algorithm> algorithms;
  std::vector<Key> keys;  // tried before those of the JWKS, whatever the token's `kid`
  ClaimRules claims;
};

// Thread-safe.
class TokenVerifier {
 public:
  static constexpr std::size_t kTokenBytesMax = 16 << 10;
  static constexpr std::size_t kCacheGenerationSize = 8192;

  // `jwks` may be null. It and `clock` must outlive the verifier.
  TokenVerifier(TokenSettings settings, const Jwks* jwks, Clock& clock)
      : settings_(std::move(settings)), jwks_(jwks), clock_(clock) {}

  // Never blocks. Errors, each with the text for the client: not_found (the JWKS has no key for the token,
  // so a refresh may help); invalid.
  Result<std::shared_ptr<const Identity>> verify(std::string_view token);

 private:
  const TokenSettings settings_;
  const Jwks* const jwks_;
  Clock& clock_;
  TokenCache cache_{kCacheGenerationSize};  // holds only valid tokens, so invalid ones evict nothing
};

}  // namespace queen::auth
