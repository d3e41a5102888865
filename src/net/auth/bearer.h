// Bearer credentials in the Authorization header (RFC 6750).
#pragma once

#include <array>
#include <string>
#include <string_view>

#include "http/server.h"

namespace queen::auth {

// Returns the value of the Authorization header without its `Bearer` scheme, which is optional and may be in
// any case. Empty if there is no credential. The view borrows from `headers`.
std::string_view bearer_credential(const http::Headers& headers);

using Digest = std::array<unsigned char, 32>;
// Returns the SHA-256 hash of a credential, which can be kept in its place.
Digest digest_of(std::string_view secret);

// Compares two secrets in a time that reveals neither their common prefix nor whether their lengths match.
bool secrets_equal(std::string_view a, std::string_view b);

// API keys. A generated key has 256 random bits, so a fast unsalted hash is enough to protect it.
inline constexpr std::string_view kApiKeyPrefix = "qk_";
inline constexpr std::string_view kClientTokenPrefix = "qt_";  // of a token that an API key has minted

// Returns whether it has the form of an API key or a client token.
constexpr bool is_of_proxy(std::string_view credential) {
  return credential.starts_with(kApiKeyPrefix) || credential.starts_with(kClientTokenPrefix);
}

// Returns `qk_live_` and 43 base64url characters from the system's CSPRNG. Thread-safe.
std::string generate_api_key();
// Returns the SHA-256 of the key in lower-case hex. Thread-safe.
std::string hash_api_key(std::string_view key);

}  // namespace queen::auth
