// Decrypts the payloads that are stored with the encrypted flag. Every read of messages and dead letters for
// a client uses it.
#pragma once

#include <string_view>

#include "query/message.h"
#include "query/state/encryption_keys.h"

namespace queen::query {

// Decrypts stored message payloads for clients. Thread-safe. The caller must not hold the store lock.
class PayloadDecryptor {
 public:
  // The arguments must outlive this object. `cipher` is null on a node without an encryption key.
  PayloadDecryptor(const crypto::PayloadCipher* cipher, const store::SharedStore& store)
      : keys_(cipher, StateReads(store)) {}

  // Decrypts a payload. Returns nullopt if an operator has recorded its encryption key as lost. Errors:
  // encryption_key_missing.
  RequestResult<std::optional<Bytes>> plaintext(std::string_view tenant, BytesView stored) const;
  // Decrypts a payload. If an operator has recorded its encryption key as lost, returns the ciphertext as a
  // JSON string. Errors: encryption_key_missing.
  RequestResult<Bytes> decrypt(std::string_view tenant, BytesView stored) const;
  // Decrypts the encrypted messages in place. They stay marked as `encrypted`, so call it only once. If this
  // node lacks a message's key, removes that message and all later ones, and sets `key_error`.
  void decrypt(std::string_view tenant, Messages& messages) const;

 private:
  EncryptionKeys keys_;
};

}  // namespace queen::query
