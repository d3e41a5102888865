// What routes do with the messages that have left a queue and wait for a sink (machine/plan/remnants.cc).
#pragma once

#include "api/request.h"

namespace queen::api {

// Returns how many such messages a queue name of the request's tenant has, as this node has applied them.
std::uint64_t messages_awaiting_lake(Request& request, const std::string& queue);

// Runs the command unless the queue has no such message, and returns how many it has given up.
Task<RequestResult<std::uint64_t>> release_remnants(Request& request, machine::RemnantReleaseCommand command);

}  // namespace queen::api
