// Encrypts payloads while a command is prepared, so that plaintext never reaches the log.
#pragma once

#include <string_view>

#include "broker/encryption_keys.h"

namespace queen::broker {

// Serves one request. It reads the store, so the caller must not hold the store lock.
class PayloadEncryptor {
 public:
  // The arguments outlive it. `cipher` is null on a node without a key.
  PayloadEncryptor(const crypto::PayloadCipher* cipher, const StateReads& state, std::string_view tenant)
      : keys_(cipher, state), state_(state), tenant_(tenant) {}

  // Makes should_encrypt() true for every queue. Requires that EncryptionKeys::activate() has succeeded.
  void encrypt_for_all_queues() { all_queues_ = true; }
  // Returns true if the queue has encryption enabled and this node may encrypt. The planner checks the queue
  // again and rejects plaintext with `encryption_required`.
  bool should_encrypt(std::string_view queue) const;
  // Returns the envelope of a JSON text. Requires should_encrypt().
  Bytes encrypt(std::string_view payload) const;

 private:
  EncryptionKeys keys_;
  const StateReads& state_;
  std::string_view tenant_;
  bool all_queues_ = false;
};

}  // namespace queen::broker
