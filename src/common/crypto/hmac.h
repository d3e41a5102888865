// HMAC (RFC 2104), by OpenSSL.
#pragma once

#include "base/bytes.h"

namespace queen::crypto {

// Returns 32 bytes. The key may have any length, also none.
Bytes hmac_sha256(BytesView key, BytesView bytes);

}  // namespace queen::crypto
