// The first client message of SASL/PLAIN (RFC 4616) and SASL/OAUTHBEARER (RFC 7628). Both carry a token or an
// API key, and need no second one.
#pragma once

#include <optional>

#include "base/bytes.h"

namespace queen::kafka {

inline constexpr std::string_view kPlainMechanism = "PLAIN", kBearerMechanism = "OAUTHBEARER";

struct SaslLogin {
  std::string user, credential;  // OAUTHBEARER has no user
};

// `mechanism` is one of the two. Returns nullopt if the message is malformed.
std::optional<SaslLogin> read_sasl_login(std::string_view mechanism, BytesView message);

}  // namespace queen::kafka
