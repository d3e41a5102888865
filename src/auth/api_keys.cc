#include "auth/api_keys.h"

#include <sodium.h>

#include <array>

#include "auth/bearer.h"
#include "base/invariant.h"
#include "base/text.h"

namespace queen::auth {

std::string generate_api_key() {
  INVARIANT(sodium_init() >= 0, "libsodium failed to initialise");
  constexpr int kVariant = sodium_base64_VARIANT_URLSAFE_NO_PADDING;
  std::array<unsigned char, 32> secret;
  randombytes_buf(secret.data(), secret.size());
  std::array<char, 44> text;  // with the terminating zero
  sodium_bin2base64(text.data(), text.size(), secret.data(), secret.size(), kVariant);
  return std::string(kApiKeyPrefix) + "live_" + text.data();
}

std::string hash_api_key(std::string_view key) {
  const Digest digest = digest_of(key);
  return hex_lower({reinterpret_cast<const char*>(digest.data()), digest.size()});
}

}  // namespace queen::auth
