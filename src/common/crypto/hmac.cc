#include "crypto/hmac.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "base/invariant.h"

namespace queen::crypto {

Bytes hmac_sha256(BytesView key, BytesView bytes) {
  // An empty view may have a null pointer, which OpenSSL does not take for an empty key.
  const char* key_bytes = key.empty() ? "" : key.data();

  Bytes mac(SHA256_DIGEST_LENGTH, '\0');
  const unsigned char* done = HMAC(EVP_sha256(), key_bytes, static_cast<int>(key.size()),
                                   reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
                                   reinterpret_cast<unsigned char*>(mac.data()), nullptr);
  INVARIANT(done != nullptr, "OpenSSL cannot compute HMAC-SHA-256");
  return mac;
}

}  // namespace queen::crypto
