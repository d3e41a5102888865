#include "query/dead_letter_payload.h"

namespace queen::query {
namespace {

// The byte that precedes an encrypted payload in a dead letter. No stored payload starts with this byte, so a
// client cannot forge the flag.
constexpr char kEncryptedFlag = '\x01';

}  // namespace

Bytes DeadLetterPayload::encode() const {
  if (encrypted) return Bytes(1, kEncryptedFlag).append(stored);
  return Bytes(stored);
}

DeadLetterPayload DeadLetterPayload::decode(BytesView field) {
  // A dead letter that an older release wrote may have an empty payload field, which is read as JSON null.
  if (field.empty()) return {.stored = "null", .encrypted = false};
  if (field.starts_with(kEncryptedFlag)) return {.stored = field.substr(1), .encrypted = true};
  return {.stored = field, .encrypted = false};
}

}  // namespace queen::query
