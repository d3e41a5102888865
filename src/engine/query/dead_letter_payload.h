// The payload field of a dead letter, which also holds its encrypted flag: docs/formats/encryption.md.
#pragma once

#include "base/bytes.h"

namespace queen::query {

struct DeadLetterPayload {
  BytesView stored;  // as in the message: plaintext or an envelope
  bool encrypted = false;

  Bytes encode() const;
  // The result borrows from `field`.
  static DeadLetterPayload decode(BytesView field);
};

}  // namespace queen::query
