#include "s3/digests.h"

#include <openssl/evp.h>

#include "base/async/give_way.h"
#include "base/invariant.h"
#include "base/text.h"

namespace queen::s3 {
namespace {

Bytes digest(const EVP_MD* kind, BytesView bytes) {
  const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  bool ok = context && EVP_DigestInit_ex(context.get(), kind, nullptr) == 1;

  // Hashing an object takes milliseconds, so it is done in steps.
  constexpr std::size_t kStepBytes = 64 << 10;
  for (std::size_t at = 0; ok && at < bytes.size(); at += kStepBytes) {
    if (at > 0) give_way();
    const BytesView step = bytes.substr(at, kStepBytes);
    ok = EVP_DigestUpdate(context.get(), step.data(), step.size()) == 1;
  }

  unsigned char out[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  ok = ok && EVP_DigestFinal_ex(context.get(), out, &size) == 1;
  INVARIANT(ok, "OpenSSL failed to compute {}", EVP_MD_get0_name(kind));
  return {reinterpret_cast<const char*>(out), size};
}

}  // namespace

std::string sha256_hex(BytesView bytes) {
  return hex_lower(digest(EVP_sha256(), bytes));
}

Bytes md5_raw(BytesView bytes) {
  return digest(EVP_md5(), bytes);
}

Sha256Stream::Sha256Stream() : context_(EVP_MD_CTX_new(), EVP_MD_CTX_free) {
  const bool started = context_ && EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr) == 1;
  INVARIANT(started, "OpenSSL failed to start SHA-256");
}

void Sha256Stream::update(BytesView bytes) {
  const int done = EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size());
  INVARIANT(done == 1, "OpenSSL failed to update SHA-256");
}

std::string Sha256Stream::finish_hex() {
  unsigned char out[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  const int done = EVP_DigestFinal_ex(context_.get(), out, &size);
  INVARIANT(done == 1, "OpenSSL failed to finish SHA-256");
  return hex_lower({reinterpret_cast<const char*>(out), size});
}

}  // namespace queen::s3
