#include "cli/backup/archive_format.h"

#include <openssl/evp.h>
#include <openssl/sha.h>

#include <algorithm>

#include "base/invariant.h"
#include "base/text.h"

namespace queen::cli {

Checksums::Checksums() : context_(EVP_MD_CTX_new(), EVP_MD_CTX_free) {
  begin_file();
}

void Checksums::begin_file() {
  const bool begun = context_ && EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr) == 1;
  INVARIANT(begun, "OpenSSL has no SHA-256");
}

void Checksums::update(BytesView bytes) {
  EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size());
}

void Checksums::end_file(std::string_view name) {
  Bytes digest(SHA256_DIGEST_LENGTH, '\0');
  EVP_DigestFinal_ex(context_.get(), reinterpret_cast<unsigned char*>(digest.data()), nullptr);
  text_.append(hex_lower(digest)).append("  ").append(name).append("\n");
  begin_file();
}

std::string Checksums::first_mismatch(std::string_view other) const {
  const auto differs = std::ranges::mismatch(text_, other).in1;
  if (differs == text_.end()) return {};
  const std::size_t line_end = text_.find('\n', static_cast<std::size_t>(differs - text_.begin()));
  const std::size_t name_begin = text_.rfind(' ', line_end) + 1;
  return text_.substr(name_begin, line_end - name_begin);
}

}  // namespace queen::cli
