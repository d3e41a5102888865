// Asks every other node of the cluster the same question.
#pragma once

#include <vector>

#include "api/common/context.h"
#include "broker/cluster_service.h"

namespace queen::api {

using PeerResults = std::vector<broker::RequestResult<Bytes>>;

struct PeerQuestion {
  broker::PeerService service;
  Bytes request;
  Bytes own_result;  // what this node would respond
};

// Calls `done` once, on any thread, within 1.5 s, with a result for each member of `status`, in their order.
// There must be at least one member.
void gather(Context& context, const replica::ClusterStatus& status, PeerQuestion question,
            UniqueFunction<void(PeerResults)> done);

}  // namespace queen::api
