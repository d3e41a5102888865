// For the routes that report on every node of the cluster. Thread-safe.
#pragma once

#include <vector>

#include "api/context.h"
#include "broker/cluster_service.h"

namespace queen::api {

// Returns this node's view of the cluster. A node with the local replicator is the only voter of its own.
replica::ClusterStatus cluster_status(Context& context);
// The same, but a node that has not joined a cluster yet lists itself.
replica::ClusterStatus status_with_self(Context& context);

struct PeerQuestion {
  broker::PeerService service;
  Bytes request;
  Bytes own_result;  // what this node would respond
};
using PeerResults = std::vector<RequestResult<Bytes>>;

// Asks the other members of `status` at once. Ends on any thread, within 1.5 s, with a result for each
// member, in their order.
Task<PeerResults> gather(Context& context, replica::ClusterStatus status, PeerQuestion question);

}  // namespace queen::api
