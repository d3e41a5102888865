// Encrypts payloads while a command is prepared, so that plaintext never reaches the log.
#pragma once

#include <optional>
#include <string_view>

#include "base/log.h"
#include "broker/query/state/state_reads.h"
#include "crypto/payload_cipher.h"

namespace queen::broker {

// A payload as its queue wants it stored.
struct PreparedPayload {
  Bytes bytes;
  bool encrypted = false;  // `bytes` is an envelope
};

// Of one request. Reads the queue's row: not under a lock.
class PayloadEncryptor {
 public:
  // The arguments outlive it. `cipher` is null on a node without a key.
  PayloadEncryptor(const crypto::PayloadCipher* cipher, const StateReads& state, std::string_view tenant,
                   const Logger& log)
      : cipher_(cipher), state_(state), tenant_(tenant), log_(log) {}

  // Whether the queue asks for sealed payloads and this node has a key. One that asks and gets none is
  // refused by the planner (`encryption_required`), which knows the queue as it is then.
  bool wants(std::string_view queue) const;
  // The envelope of a JSON text. Nothing when the cipher failed, which is logged: the caller leaves the
  // payload unsealed, and the planner refuses it. Plaintext is never stored silently (EN-9).
  std::optional<Bytes> seal(std::string_view payload) const;
  // Both in one: sealed when the queue asks for it and this node can.
  PreparedPayload prepare_for(std::string_view queue, Bytes payload) const;

 private:
  const crypto::PayloadCipher* cipher_;
  const StateReads& state_;
  std::string_view tenant_;
  const Logger& log_;
  mutable bool failed_ = false;  // logged already
};

}  // namespace queen::broker
