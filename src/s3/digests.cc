#include "s3/digests.h"

#include <openssl/evp.h>

#include "base/invariant.h"
#include "base/text.h"

namespace queen::s3 {
namespace {

Bytes digest(const EVP_MD* kind, BytesView bytes) {
  unsigned char out[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  const int done = EVP_Digest(bytes.data(), bytes.size(), out, &size, kind, nullptr);
  INVARIANT(done == 1, "OpenSSL failed to compute {}", EVP_MD_get0_name(kind));
  return {reinterpret_cast<const char*>(out), size};
}

}  // namespace

std::string sha256_hex(BytesView bytes) {
  return hex_lower(digest(EVP_sha256(), bytes));
}

Bytes md5_raw(BytesView bytes) {
  return digest(EVP_md5(), bytes);
}

}  // namespace queen::s3
