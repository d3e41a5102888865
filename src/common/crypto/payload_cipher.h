// Encrypts payloads and stored secrets with XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha). Its 192-bit random
// nonces put no practical limit on the messages per key. Format: docs/formats/encryption.md.
#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::crypto {

using Nonce = std::array<unsigned char, 24>;

enum class Purpose : char { payload = 'p', sink_secret = 's', connector_secret = 'c' };

// The associated data of a ciphertext, which decrypts only with the same purpose and tenant.
struct Binding {
  Purpose purpose;
  std::string_view tenant;
};

// One current key, which encrypts and decrypts, and old keys, which only decrypt. The keys are kept in memory
// that core dumps omit, and are wiped on destruction. The const methods are thread-safe.
class PayloadCipher {
 public:
  static constexpr std::size_t kOldKeysMax = 8;

  // Fails with Errc::invalid unless `hex` is 64 hex digits. Error messages never contain the key.
  static Result<std::unique_ptr<PayloadCipher>> from_hex(std::string_view hex);
  ~PayloadCipher();
  PayloadCipher(const PayloadCipher&) = delete;
  PayloadCipher& operator=(const PayloadCipher&) = delete;

  // Adds an old key, unless it is held already. Fails like from_hex(), and beyond kOldKeysMax old keys.
  Status add_key(std::string_view hex);

  // The ids of all keys, the current one first. An id is 8 hex digits and is not secret.
  const std::vector<std::string>& key_ids() const { return ids_; }
  const std::string& current_key_id() const { return ids_.front(); }
  bool holds(std::string_view key_id) const { return find(key_id) != nullptr; }

  // Returns the envelope (envelope.h) of `plaintext` under the current key.
  Bytes encrypt(const Binding& binding, BytesView plaintext) const;
  // Like encrypt(), for reproducible output. A nonce must never repeat for a key.
  Bytes encrypt_with_nonce(const Binding& binding, BytesView plaintext, const Nonce& nonce) const;
  // Returns nullopt if `stored` is not an envelope, its key is not held, or it fails authentication.
  std::optional<Bytes> decrypt(const Binding& binding, BytesView stored) const;
  // Returns a hash of `plaintext` under the current key. Without the key, it cannot confirm a guess.
  std::array<unsigned char, 32> digest(BytesView plaintext) const;

 private:
  struct Key;
  explicit PayloadCipher(Key* keys) : keys_(keys) {}
  const Key* find(std::string_view key_id) const;

  Key* keys_;  // owned; parallel to `ids_`
  std::vector<std::string> ids_;
};

// Zeroes and clears `text`, so that its contents do not remain in freed memory or core dumps.
void wipe(std::string& text);

}  // namespace queen::crypto
