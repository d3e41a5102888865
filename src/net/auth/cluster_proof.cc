#include "auth/cluster_proof.h"

#include <fmt/format.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "base/invariant.h"
#include "base/text.h"

namespace queen::auth {

std::string cluster_proof(std::string_view token, std::string_view path, std::string_view body) {
  const std::string text = fmt::format("{}\n{}", path, body);
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  const unsigned char* done = HMAC(EVP_sha256(), token.data(), static_cast<int>(token.size()),
                                   reinterpret_cast<const unsigned char*>(text.data()), text.size(),
                                   reinterpret_cast<unsigned char*>(digest.data()), nullptr);
  INVARIANT(done != nullptr, "OpenSSL cannot compute HMAC-SHA-256");
  return hex_lower(digest);
}

}  // namespace queen::auth
