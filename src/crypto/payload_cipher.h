// Encrypts payloads at rest with AES-256-GCM, using one key per process.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>

#include "base/bytes.h"
#include "base/result.h"
#include "crypto/envelope.h"

namespace queen::crypto {

// Owns the key and wipes it on destruction. Thread-safe.
class PayloadCipher {
 public:
  // Fails with Errc::invalid unless `hex` is 64 hex digits. Error messages never contain the key.
  static Result<std::unique_ptr<PayloadCipher>> from_hex(std::string_view hex);
  ~PayloadCipher();
  PayloadCipher(const PayloadCipher&) = delete;
  PayloadCipher& operator=(const PayloadCipher&) = delete;

  // Returns the envelope of `payload`. The IV comes from OpenSSL's CSPRNG rather than Random, because nonce
  // reuse reveals the keystream. Fails with Errc::unavailable if OpenSSL fails.
  Result<Bytes> encrypt(BytesView payload) const;
  // Like encrypt(), with an explicit IV. Its first 12 bytes are the nonce and must never repeat for a key.
  Result<Bytes> encrypt_with_iv(const EnvelopeIv& iv, BytesView payload) const;
  // Returns the plaintext, or nullopt if `stored` is not an envelope or fails authentication.
  std::optional<Bytes> decrypt(BytesView stored) const;

 private:
  struct Impl;
  explicit PayloadCipher(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

// Zeroes and clears `text`, so that its contents do not remain in freed memory or core dumps.
void wipe(std::string& text);

}  // namespace queen::crypto
