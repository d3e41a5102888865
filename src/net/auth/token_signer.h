// Signs a JSON Web Token with the secret of a node.
#pragma once

#include "auth/token_verifier.h"

namespace queen::auth {

struct WantedToken {
  std::string subject;
  std::string role;  // admin, read-write, read-only or write-only, whatever the node calls it in a token
  std::int64_t lifetime_s = 0;
  std::optional<std::string> tenant{};  // a UUID, or `*`
  std::optional<std::string> grants{};  // JSON
};

// Returns a token that a node with these settings accepts. Errors: invalid, with the text for the user.
Result<std::string> sign_token(const TokenSettings& settings, const WantedToken& wanted,
                               std::int64_t wall_us);

}  // namespace queen::auth
