// Serves /api/v1/advice and /api/v1/raft/advice.
#pragma once

#include "catalog/catalog.h"

namespace queen::advice {

// Returns the routes for api::Api. `sinks` is as for catalog::routes().
std::vector<api::Route> routes(const sink::SinkManager* sinks);

}  // namespace queen::advice
