// Serves the routes under /api/v1/lake and the Iceberg REST catalog.
#pragma once

#include "api/route.h"

namespace queen::sink {
class SinkManager;
}

namespace queen::catalog {

// Returns the routes for api::Api, which make the brokers report this node's sinks to the other
// nodes. `sinks` is null if the node runs none; otherwise it must exist until the brokers have stopped.
std::vector<api::Route> routes(const sink::SinkManager* sinks);

// Returns the ApiSettings::decoder that uses the schemas of these sinks, which live as long as for routes().
std::shared_ptr<const api::ValueDecoder> value_decoder(const sink::SinkManager& sinks);

// Returns the body of GET /api/v1/lake. The request's route must have route_state() as its state. Ends on any
// thread. Errors: overloaded.
Task<RequestResult<std::string>> status_json(api::Request& request);
std::any route_state(const sink::SinkManager* sinks);

}  // namespace queen::catalog
