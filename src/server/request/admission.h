// Admission of a request that does not arrive over HTTP.
#pragma once

#include "auth/access.h"
#include "base/async/task.h"
#include "base/request_error.h"

namespace queen::request {

struct Usage {
  std::int64_t messages = 0, request_bytes = 0, response_bytes = 0;
};

// The permission to run one request.
struct Admission {
  std::shared_ptr<const http::Principal> principal{};  // a RequestPolicy for a tenant of the proxy
  std::string actor{};                                 // as in the audit log
  std::optional<std::int64_t> expires_wall_us{};       // of the credential
  // Meters the request; may be empty. Keep the result until the response has been sent.
  std::function<std::shared_ptr<void>(const Usage&)> finish{};
};

// Checks a token or an API key. Thread-safe; the task may end on any thread. Errors: unauthorized (the
// credential is not valid), forbidden, unavailable, and those of the tenant's limits.
using Authenticator = std::function<Task<RequestResult<Admission>>(std::string credential, auth::Permission)>;

}  // namespace queen::request
