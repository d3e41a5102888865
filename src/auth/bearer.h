// Bearer credentials in the Authorization header (RFC 6750).
#pragma once

#include <array>
#include <string_view>

#include "http/server.h"

namespace queen::auth {

// Returns the value of the Authorization header without its `Bearer` scheme, which is optional and may be in
// any case. Empty if there is no credential. The view borrows from `headers`.
std::string_view bearer_credential(const http::Headers& headers);

using Digest = std::array<unsigned char, 32>;
// Returns the SHA-256 hash of a credential, which can be kept in its place.
Digest digest_of(std::string_view secret);

// Compares two secrets in a time that reveals neither their common prefix nor whether their lengths match.
bool secrets_equal(std::string_view a, std::string_view b);

}  // namespace queen::auth
