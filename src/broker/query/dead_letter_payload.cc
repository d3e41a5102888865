#include "broker/query/dead_letter_payload.h"

#include "crypto/envelope.h"

namespace queen::broker {
namespace {

// No JSON text starts with this byte, so no client can produce it.
constexpr char kEncryptedFlag = '\x01';

}  // namespace

// Builds before data version 8 had no flag, and stored the bare envelope if they lacked its key. Leading
// whitespace, which is valid JSON, keeps a client's copy of such an envelope apart from those.
Bytes DeadLetterPayload::encode() const {
  if (encrypted) return Bytes(1, kEncryptedFlag).append(stored);
  if (crypto::read_legacy_envelope(stored)) return Bytes(1, ' ').append(stored);
  return Bytes(stored);
}

DeadLetterPayload DeadLetterPayload::decode(BytesView field) {
  if (field.empty()) return {"null", false};  // older builds could store a dead letter without its payload
  if (field.starts_with(kEncryptedFlag)) return {field.substr(1), true};
  return {field, crypto::read_legacy_envelope(field).has_value()};
}

}  // namespace queen::broker
