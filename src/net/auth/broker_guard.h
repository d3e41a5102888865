// The guard of the broker's own listener: tokens, roles and audit lines.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "auth/access.h"
#include "auth/audit.h"
#include "auth/token_verifier.h"
#include "http/server.h"

namespace queen::auth {

// Finds a token's rights with the rules of the default tenant, which decide on the routes of the node.
struct NodeRights {
  // Returns nullopt if only other nodes have the rules. The guard then waits for fetch() and asks once more.
  std::function<std::optional<Rights>(const Identity&, bool retried)> find = [](const Identity& token, bool) {
    return token.rights;
  };
  std::function<void(const std::string& subject, UniqueFunction<void()> done)> fetch{};
};

struct BrokerGuardParts {
  // A route that is not listed needs an admin token that is not bound to a tenant.
  std::vector<RouteAccess> routes;
  // Paths that need no token. An item that ends in `/`, other than `/` itself, includes the paths below it.
  std::vector<std::string> skip_paths;
  // It must outlive the guard. Without a verifier, every request is admitted.
  TokenVerifier* verifier = nullptr;
  NodeRights node_rights{};
  // Subjects for which `node_rights` is never asked, so that their rights do not depend on other nodes.
  std::vector<std::string> operators{};
};

// The guard responds 401 to a missing or invalid token and 403 to one with too little access. It writes an
// audit line for each call of an audited() route that is rejected or is not a read, with or without
// a verifier.
http::Guard make_broker_guard(BrokerGuardParts parts, AuditLog audit_log);

}  // namespace queen::auth
