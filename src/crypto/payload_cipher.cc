#include "crypto/payload_cipher.h"

#include <fmt/format.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>

#include <algorithm>
#include <climits>

#include "base/text.h"

namespace queen::crypto {
namespace {

constexpr std::size_t kKeyBytes = 32;
constexpr int kNonceBytes = 12;  // a prefix of the stored 16-byte IV

struct FreeContext {
  void operator()(EVP_CIPHER_CTX* context) const { EVP_CIPHER_CTX_free(context); }
};
struct FreeCipher {
  void operator()(EVP_CIPHER* cipher) const { EVP_CIPHER_free(cipher); }
};
using Context = std::unique_ptr<EVP_CIPHER_CTX, FreeContext>;

const unsigned char* bytes_of(BytesView view) {
  return reinterpret_cast<const unsigned char*>(view.data());
}
unsigned char* bytes_of(Bytes& bytes) {
  return reinterpret_cast<unsigned char*>(bytes.data());
}

}  // namespace

struct PayloadCipher::Impl {
  std::unique_ptr<EVP_CIPHER, FreeCipher> cipher{EVP_CIPHER_fetch(nullptr, "AES-256-GCM", nullptr)};
  std::array<std::uint8_t, kKeyBytes> key{};
  Impl() = default;
  Impl(const Impl&) = delete;
  Impl& operator=(const Impl&) = delete;
  ~Impl() { OPENSSL_cleanse(key.data(), key.size()); }
};

PayloadCipher::PayloadCipher(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
PayloadCipher::~PayloadCipher() = default;

Result<std::unique_ptr<PayloadCipher>> PayloadCipher::from_hex(std::string_view hex) {
  auto key = hex_decode(hex);
  if (hex.size() != 2 * kKeyBytes || !key) {
    if (key) wipe(*key);
    return Error{Errc::invalid,
                 fmt::format("got {} characters, expected {} hex digits", hex.size(), 2 * kKeyBytes)};
  }
  auto impl = std::make_unique<Impl>();
  std::copy(key->begin(), key->end(), impl->key.begin());
  wipe(*key);
  if (!impl->cipher) return Error{Errc::unavailable, "AES-256-GCM is not available in OpenSSL"};
  return std::unique_ptr<PayloadCipher>(new PayloadCipher(std::move(impl)));
}

Result<Bytes> PayloadCipher::encrypt(BytesView payload) const {
  EnvelopeIv iv;
  if (RAND_bytes(iv.data(), static_cast<int>(iv.size())) != 1)
    return Error{Errc::unavailable, "OpenSSL failed to generate a random IV"};
  return encrypt_with_iv(iv, payload);
}

Result<Bytes> PayloadCipher::encrypt_with_iv(const EnvelopeIv& iv, BytesView payload) const {
  const Error failed{Errc::unavailable, "OpenSSL failed to encrypt the payload"};
  if (payload.size() > INT_MAX) return failed;
  Envelope out;
  out.iv = iv;
  out.ciphertext.resize(payload.size());
  const Context context(EVP_CIPHER_CTX_new());
  int size = 0, rest = 0;
  static_assert(kNonceBytes == 12, "must match OpenSSL's default AES-GCM nonce length");
  const bool done =
      context &&
      EVP_EncryptInit_ex2(context.get(), impl_->cipher.get(), impl_->key.data(), iv.data(), nullptr) == 1 &&
      EVP_EncryptUpdate(context.get(), bytes_of(out.ciphertext), &size, bytes_of(payload),
                        static_cast<int>(payload.size())) == 1 &&
      EVP_EncryptFinal_ex(context.get(), bytes_of(out.ciphertext) + size, &rest) == 1 &&
      EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_AEAD_GET_TAG, static_cast<int>(out.tag.size()),
                          out.tag.data()) == 1;
  if (!done || static_cast<std::size_t>(size) + static_cast<std::size_t>(rest) != payload.size())
    return failed;
  return write_envelope(out);
}

std::optional<Bytes> PayloadCipher::decrypt(BytesView stored) const {
  auto encrypted = read_envelope(stored);
  if (!encrypted || encrypted->ciphertext.size() > INT_MAX) return std::nullopt;
  Bytes out;
  out.resize(encrypted->ciphertext.size());
  const Context context(EVP_CIPHER_CTX_new());
  int size = 0, rest = 0;
  const bool done =
      context &&
      EVP_DecryptInit_ex2(context.get(), impl_->cipher.get(), impl_->key.data(), encrypted->iv.data(),
                          nullptr) == 1 &&
      EVP_DecryptUpdate(context.get(), bytes_of(out), &size, bytes_of(BytesView(encrypted->ciphertext)),
                        static_cast<int>(encrypted->ciphertext.size())) == 1 &&
      EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_AEAD_SET_TAG, static_cast<int>(encrypted->tag.size()),
                          encrypted->tag.data()) == 1 &&
      EVP_DecryptFinal_ex(context.get(), bytes_of(out) + size, &rest) == 1;
  if (!done) {
    wipe(out);  // the plaintext is unauthenticated
    return std::nullopt;
  }
  return out;
}

void wipe(std::string& text) {
  OPENSSL_cleanse(text.data(), text.size());
  text.clear();
}

}  // namespace queen::crypto
