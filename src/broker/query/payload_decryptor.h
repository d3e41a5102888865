// Decrypts stored payloads if this node has their key. Every read of messages and dead letters uses it.
#pragma once

#include <cstddef>
#include <optional>

#include "broker/broker.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::broker {

// Thread-safe.
class PayloadDecryptor {
 public:
  // `cipher` must outlive this. If it is null, nothing is decrypted.
  explicit PayloadDecryptor(const crypto::PayloadCipher* cipher) : cipher_(cipher) {}

  // Decrypts the messages from index `first` on, and clears `encrypted` on each success.
  void decrypt(Messages& messages, std::size_t first) const;
  // Decrypts a payload that has no encryption flag. Returns nullopt unless it is an envelope of JSON text.
  std::optional<Bytes> decrypt_text(BytesView stored) const;

 private:
  const crypto::PayloadCipher* cipher_;
};

}  // namespace queen::broker
