// Wrappers for OpenSSL hash functions. They accept any input.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "base/bytes.h"

struct evp_md_ctx_st;

namespace queen::s3 {

std::string sha256_hex(BytesView bytes);  // 64 lower-case hex digits
Bytes md5_raw(BytesView bytes);           // 16 bytes

// Computes sha256_hex() of bytes that arrive in pieces. Not thread-safe.
class Sha256Stream {
 public:
  Sha256Stream();
  void update(BytesView bytes);
  std::string finish_hex();  // the last call

 private:
  std::unique_ptr<evp_md_ctx_st, void (*)(evp_md_ctx_st*)> context_;
};

}  // namespace queen::s3
