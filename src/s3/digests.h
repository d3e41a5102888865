// Wrappers for OpenSSL hash functions. They accept any input.
#pragma once

#include <string>
#include <string_view>

#include "base/bytes.h"

namespace queen::s3 {

std::string sha256_hex(BytesView bytes);  // 64 lower-case hex digits
Bytes md5_raw(BytesView bytes);           // 16 bytes

}  // namespace queen::s3
