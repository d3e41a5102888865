// The routes of `queenctl cluster recover` and `discard`. They use no Raft group, so that they work while
// none has a leader. See "Recovery" in docs/reference/cluster.md.
#pragma once

#include <string_view>

#include "auth/access.h"

namespace queen::replica {
class HistoryService;
}

namespace queen::ops {

// Whether the proxy has the node's only HTTP port. It then serves the routes too, if there is a token.
enum class OnProxyPort : bool { no, yes };

// `service` is null on a node without Raft, and `token`, the value of QUEEN_RAFT_TOKEN, may be empty. Both
// must outlive the routes.
void add_recovery_routes(auth::RouteTable& routes, replica::HistoryService* service, std::string_view token,
                         OnProxyPort on_proxy_port);

}  // namespace queen::ops
