#include "auth/cluster_proof.h"

#include <fmt/format.h>

#include "base/text.h"
#include "crypto/hmac.h"

namespace queen::auth {

std::string cluster_proof(std::string_view token, std::string_view path, std::string_view body) {
  return hex_lower(crypto::hmac_sha256(token, fmt::format("{}\n{}", path, body)));
}

}  // namespace queen::auth
