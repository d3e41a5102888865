// GET /api/v1/analytics/throughput: message counts per bucket, summed over queues and over nodes. Each node
// knows only the requests that it served. The calls between nodes are in docs/formats/peer.md.
#pragma once

#include "api/common/context.h"

namespace queen::api {

// Responds to other nodes' requests for this node's counts, until `context` is destroyed.
void serve_throughput(const SharedContext& context);

void handle_throughput(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
