// Encrypts payloads while a command is prepared, so that plaintext never reaches the log.
#pragma once

#include <optional>
#include <string_view>

#include "base/log.h"
#include "broker/query/state/state_reads.h"
#include "crypto/payload_cipher.h"

namespace queen::broker {

// Serves one request. It reads the queue's row, so the caller must not hold the store lock.
class PayloadEncryptor {
 public:
  // The arguments outlive it. `cipher` is null on a node without a key.
  PayloadEncryptor(const crypto::PayloadCipher* cipher, const StateReads& state, std::string_view tenant,
                   const Logger& log)
      : cipher_(cipher), state_(state), tenant_(tenant), log_(log) {}

  // Returns true if the queue has encryption enabled and this node has a key. The planner checks the queue
  // again and rejects plaintext with `encryption_required`.
  bool should_encrypt(std::string_view queue) const;
  // Returns the envelope of a JSON text. If the cipher fails, logs it and returns nullopt; the caller leaves
  // the payload unencrypted and the planner rejects it, so plaintext is never stored silently.
  std::optional<Bytes> encrypt(std::string_view payload) const;

 private:
  const crypto::PayloadCipher* cipher_;
  const StateReads& state_;
  std::string_view tenant_;
  const Logger& log_;
  mutable bool failed_ = false;  // logged already
};

}  // namespace queen::broker
