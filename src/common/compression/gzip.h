// Compresses a buffer with gzip (RFC 1952).
#pragma once

#include "base/bytes.h"

namespace queen::compression {

// Returns one member without a name or a time. `input` is below 2 GiB. `level` is from 1, the fastest, to 9.
Bytes gzip(BytesView input, int level);

}  // namespace queen::compression
