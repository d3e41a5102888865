// API keys. A generated key has 256 random bits, so a fast unsalted hash is enough to protect it.
#pragma once

#include <string>
#include <string_view>

namespace queen::auth {

inline constexpr std::string_view kApiKeyPrefix = "qk_";

// Returns `qk_live_` and 43 base64url characters from the system's CSPRNG. Thread-safe.
std::string generate_api_key();
// Returns the SHA-256 of the key in lower-case hex. Thread-safe.
std::string hash_api_key(std::string_view key);

}  // namespace queen::auth
