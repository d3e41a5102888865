#include "query/dead_letter_payload.h"

namespace queen::query {
namespace {

// No payload starts with this byte, so no client can produce it.
constexpr char kEncryptedFlag = '\x01';

}  // namespace

Bytes DeadLetterPayload::encode() const {
  if (encrypted) return Bytes(1, kEncryptedFlag).append(stored);
  return Bytes(stored);
}

DeadLetterPayload DeadLetterPayload::decode(BytesView field) {
  if (field.empty()) return {"null", false};  // an upgraded directory may have such a row
  if (field.starts_with(kEncryptedFlag)) return {field.substr(1), true};
  return {field, false};
}

}  // namespace queen::query
