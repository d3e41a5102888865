// The payload field of a dead letter, which also holds its encrypted flag: docs/formats/encryption.md.
#pragma once

#include "base/bytes.h"

namespace queen::query {

struct DeadLetterPayload {
  BytesView stored;  // the payload as the message stored it: plaintext, or the encrypted envelope
  bool encrypted = false;

  Bytes encode() const;
  // Splits the payload field of a dead letter into the payload and its encrypted flag. The result borrows
  // from `field`.
  static DeadLetterPayload decode(BytesView field);
};

}  // namespace queen::query
