// Makes tokens and keys with OpenSSL alone, so that the tests do not depend on the library under test.
#pragma once

#include <fmt/format.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>

#include "base/text.h"

namespace queen::auth::samples {

inline constexpr std::string_view kSecret = "0123456789abcdef0123456789abcdef";

inline std::string base64url(std::string_view bytes) {
  std::string text = base64(bytes);
  std::erase(text, '=');
  std::ranges::replace(text, '+', '-');
  std::ranges::replace(text, '/', '_');
  return text;
}

inline unsigned char* bytes_of(std::string& text) {
  return reinterpret_cast<unsigned char*>(text.data());
}

inline std::string hs256_token(std::string_view claims, std::string_view header = R"({"alg":"HS256"})",
                               std::string_view secret = kSecret) {
  std::string text = base64url(header) + '.' + base64url(claims);
  std::string signature(32, '\0');
  HMAC(EVP_sha256(), secret.data(), static_cast<int>(secret.size()), bytes_of(text), text.size(),
       bytes_of(signature), nullptr);
  return text + '.' + base64url(signature);
}

// An Ed25519 key whose `kid` is one character, from which the key is derived.
class Signer {
 public:
  explicit Signer(char id) : id_(id) {
    std::string seed(32, id);
    key_.reset(EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, bytes_of(seed), seed.size()));
  }

  // `more` is appended to the fields, and must start with a comma.
  std::string jwk(std::string_view more = "") const {
    std::string x(32, '\0');
    std::size_t size = x.size();
    EVP_PKEY_get_raw_public_key(key_.get(), bytes_of(x), &size);
    return fmt::format(R"({{"kty":"OKP","crv":"Ed25519","kid":"{}","x":"{}"{}}})", id_, base64url(x), more);
  }

  std::string token(std::string_view claims) const {
    return token(claims, fmt::format(R"({{"alg":"EdDSA","kid":"{}"}})", id_));
  }
  std::string token(std::string_view claims, std::string_view header) const {
    std::string text = base64url(header) + '.' + base64url(claims);
    std::string signature(64, '\0');
    std::size_t size = signature.size();
    const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> context(EVP_MD_CTX_new(), &EVP_MD_CTX_free);
    EVP_DigestSignInit(context.get(), nullptr, nullptr, nullptr, key_.get());
    EVP_DigestSign(context.get(), bytes_of(signature), &size, bytes_of(text), text.size());
    return text + '.' + base64url(signature);
  }

 private:
  char id_;
  std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key_{nullptr, &EVP_PKEY_free};
};

inline std::string key_set(std::string_view jwks) {
  return fmt::format(R"({{"keys":[{}]}})", jwks);
}

}  // namespace queen::auth::samples
