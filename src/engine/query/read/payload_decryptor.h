// Decrypts the payloads that are stored with the encrypted flag. Every read of messages and dead letters for
// a client uses it.
#pragma once

#include <string_view>

#include "query/message.h"
#include "query/state/encryption_keys.h"

namespace queen::query {

// Thread-safe. The caller must not hold the store lock.
class PayloadDecryptor {
 public:
  // The arguments must outlive this object. `cipher` is null on a node without a key.
  PayloadDecryptor(const crypto::PayloadCipher* cipher, const store::SharedStore& store)
      : keys_(cipher, StateReads(store)) {}

  // Returns the plaintext of a flagged payload, or nullopt if its key is recorded as lost. Errors:
  // encryption_key_missing.
  RequestResult<std::optional<Bytes>> plaintext(std::string_view tenant, BytesView stored) const;
  // Like plaintext(), but if the key is recorded as lost, returns `stored` as a JSON string.
  RequestResult<Bytes> decrypt(std::string_view tenant, BytesView stored) const;
  // Decrypts the flagged messages in place. They keep their flag, so call it only once. If this node lacks a
  // message's key, removes that message and all later ones, and sets `key_error`.
  void decrypt(std::string_view tenant, Messages& messages) const;

 private:
  EncryptionKeys keys_;
};

}  // namespace queen::query
